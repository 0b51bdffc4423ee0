"""Installation by pip and by package on a host that never had Corosync, and routine maintenance afterwards."""

import pytest

from devtools.hosts.container import NAME, Machine
from tests.release.booted import shell
from tests.release.fresh_host import INSTALL, PACEMAKER, fresh_host
from tests.support.packaged import running, wait_online

SETUP = f"corosyncctl setup --name web {NAME}=127.0.0.1"
PROXMOX = """
cp /bin/true /usr/bin/pmxcfs
cat >/etc/systemd/system/pve-cluster.service <<END
[Unit]
Wants=corosync.service
Before=corosync.service
[Service]
Type=oneshot
ExecStart=/usr/bin/pmxcfs
[Install]
WantedBy=multi-user.target
END
systemctl enable pve-cluster
"""
"""A stand-in with the dependencies of Proxmox VE's unit."""
UPDATE = """
for file in "$(realpath /usr/bin/python3)" /usr/lib/*/libc.so.6; do cp -p $file $file.new; mv $file.new $file; done
needrestart -l -r a 2>&1
"""
LOG_FILE = "/var/log/corosync/corosync.log"


@pytest.fixture(scope="module", params=INSTALL)
def method(request):
    return request.param


@pytest.fixture(scope="module")
def tree(method):
    with fresh_host(method) as root:
        yield root


@pytest.fixture
def bare(tree):
    with Machine(tree) as machine:
        machine.boot()
        yield machine


@pytest.fixture
def host(bare, method):
    shell(bare, INSTALL[method])
    return bare


def reboot(host):
    host.power_off()
    host.boot()


def show(host, name, unit="corosync"):
    return shell(host, f"systemctl show --property={name} --value {unit}")


def check_cluster_starts_at_boot(host):
    reboot(host)
    wait_online(host)
    assert "corosync: executive" in running(host)
    assert shell(host, "corosync-cmapctl -g totem.cluster_name").endswith("= web")
    assert (host.root / "etc/corosync/corosync.yaml").exists()


def test_directories_of_debian_s_package_exist(host):
    modes = shell(host, "stat --format='%a %U' /etc/corosync /etc/corosync/uidgid.d /var/lib/corosync /var/log/corosync")
    assert modes.splitlines() == ["755 root"] * 4
    shell(host, "corosync-keygen -lk /etc/corosync/authkey")


def test_pacemaker_installs_unattended_after_a_yaml_setup(host, method):
    shell(host, SETUP)
    daemon = running(host)
    shell(host, f"{PACEMAKER} </dev/null")
    assert (host.root / "etc/corosync/corosync.conf").exists() == (method == "pip")
    shell(host, "corosync-cfgtool -R; corosyncctl reload")
    assert running(host) == daemon
    check_cluster_starts_at_boot(host)
    assert ("unedited example" in shell(host, "journalctl --sync; journalctl --boot --unit=corosync")) == (method == "pip")


def test_setup_after_pacemaker_writes_yaml_and_logs_are_rotated_once(bare, method):
    shell(bare, f"{PACEMAKER} </dev/null; {INSTALL[method]} </dev/null; systemctl stop pacemaker corosync; {SETUP}")
    check_cluster_starts_at_boot(bare)
    assert (bare.root / "etc/logrotate.d/corosync").exists()
    assert shell(bare, f"echo line >{LOG_FILE}; logrotate --force /etc/logrotate.conf 2>&1") == ""
    assert shell(bare, f"zcat {LOG_FILE}.1.gz") == "line"


def test_needrestart_defers_the_cluster_stack_and_nothing_else(host):
    shell(host, f"{SETUP}; {PACEMAKER}")
    before = {unit: show(host, "MainPID", unit) for unit in ("corosync", "pacemaker", "ssh")}
    assert "0" not in before.values()
    deferred = shell(host, UPDATE).partition("being deferred")[2]
    assert [unit for unit, pid in before.items() if show(host, "MainPID", unit) != pid] == ["ssh"]
    assert "corosync.service" in deferred


def test_replaced_system_files_stay_read_only_for_the_engines(host):
    shell(host, f"{SETUP}; groupadd example; ldconfig")
    paths = "/etc/group /etc/ld.so.cache /usr/lib /usr/libexec /usr/share /usr/local/bin /etc/corosync /var/lib/corosync"
    writable = f"sh -c 'for path in {paths}; do if test -w $path; then echo $path; fi; done'"
    found = shell(host, f"nsenter --mount --target $(pgrep --oldest --full '^corosyncd: .*cpg') {writable}")
    assert found.split() == ["/etc/corosync", "/var/lib/corosync"]


def test_unit_is_skipped_only_on_a_proxmox_host_without_a_configuration(host):
    def state_after_restart():
        host.run("sh", "-c", "systemctl reset-failed; systemctl restart corosync", check=False)
        return show(host, "ActiveState")

    assert state_after_restart() == "failed"
    shell(host, PROXMOX)
    reboot(host)
    assert (show(host, "ActiveState"), shell(host, "systemctl list-units --failed --plain --no-legend corosync*")) == (
        "inactive",
        "",
    )
    for name in ("corosync.conf", "corosync.yaml"):
        shell(host, f"rm -f /etc/corosync/corosync.*; corosyncctl config new {NAME}=127.0.0.1 --output /etc/corosync/{name}")
        assert state_after_restart() == "active", name
