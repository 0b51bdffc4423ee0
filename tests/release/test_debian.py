"""The compiled package on booted Debian 12 and 13. The tests of the pure package run here again."""

import re
import shutil
import subprocess
from contextlib import contextmanager

import pytest

from corosyncd import OLDEST_RELEASE, VERSION
from corosynclab import wait_until
from devtools.hosts.container import NAME, Machine
from tests.release import packages
from tests.release.booted import shell
from tests.release.cache import CHECKOUT, TIME_LIMIT, debian
from tests.support.package_tests import *  # noqa: F403 - they use the fixture ``installed`` of this module
from tests.support.packaged import DEBIAN, SERVICES, STOCK, enabled, install, migrate, running, wait_online

pytestmark = pytest.mark.timeout(2 * TIME_LIMIT)

BOTH = ("/root/corosyncd.deb", "/root/corosyncd-compiled.deb")
ADMINISTRATION = {
    "pcs status corosync": f"1          1 {NAME} (local)",
    "pcs quorum status": "Quorate:          Yes",
    "pcs cluster config": f"  {NAME}:",
    "pcs status": f"Online: [ {NAME} ]",
    "crm corosync status": "LINK ID 0 udp",
    "crm corosync show": f"name: {NAME}",
    "crm corosync get totem.transport": "knet",
    "crm status": f"Online: [ {NAME} ]",
}
"""What administrators of Pacemaker type, and what it shows."""
NEW_CLUSTER = (
    "systemctl start pcsd; echo hacluster:secret | chpasswd",
    f"pcs host auth {NAME} addr=127.0.0.1 -u hacluster -p secret",
    "pcs cluster config update totem token=3000",
    "corosync-cmapctl -g runtime.config.totem.token | grep '= 3000'",
    "pcs cluster destroy",
    f"pcs cluster setup another {NAME} addr=127.0.0.1 --start --wait=60",
)
"""A changed setting, which pcs sends to all nodes and has them read; then a cluster that pcs makes, with a key of its own."""
HARDENED = r"""
apt-get install --yes --no-install-recommends corosync-qdevice corosync-qnetd logrotate
systemctl disable corosync-qdevice corosync-qnetd
mkdir -p /srv/state /srv/log /etc/corosync/uidgid.d /etc/systemd/system/corosync.service.d
printf 'uidgid {\n uid: nobody\n}\n' >/etc/corosync/uidgid.d/nobody
printf '[Service]\nExecStartPre=/bin/mount -t tmpfs tmpfs /mnt\n' >/etc/systemd/system/corosync.service.d/privileged.conf
cd /etc/corosync
sed -i '/^logging {/,/^}/d' corosync.conf
sed -i 's/^quorum {/&\n device {\n model: net\n votes: 1\n net {\n host: 127.0.0.1\n tls: off\n }\n }/' corosync.conf
printf 'logging {\n to_syslog: yes\n to_logfile: yes\n logfile: /var/log/corosync/corosync.log\n}\n' >>corosync.conf
printf 'system {\n state_dir: /srv/state\n}\n' >>corosync.conf
"""
"""A quorum device, an unprivileged client, paths of the administrator's choice, and a drop-in that needs CAP_SYS_ADMIN."""
AGE_PACKAGES = f"sed -i '/^Package: corosyncd/,/^$/s/{OLDEST_RELEASE}+git/1.2.0+git/g' /var/lib/dpkg/status"
AGE_DAEMON = f"""
file=/usr/lib/corosyncd/lib/common/corosyncd/__init__.py
sed -i.orig 's/^VERSION = .*/VERSION = "1.2.0"/' $file
systemctl restart {" ".join(SERVICES)}
mv $file.orig $file
"""
"""These make the installed packages, or only the running daemon, pass for a release that is too old."""


@pytest.fixture(scope="module", params=["bookworm", "trixie"])
def release(request):
    return request.param


@pytest.fixture(scope="module")
def dist(release):
    return packages.current_dist(release)


@contextmanager
def stocked(release, dist):
    """Yield a machine with Debian's corosync, on which our package and its dependencies are ready to install."""
    with Machine(debian("node", release, DEBIAN)) as machine:
        for name in ("corosyncd", "corosyncd-compiled"):
            shutil.copy(*dist.glob(f"{name}_*.deb"), machine.root / f"root/{name}.deb")
        machine.prepare("apt-get update" + STOCK, CHECKOUT)
        yield machine


@pytest.fixture(scope="module")
def installed(release, dist):
    with stocked(release, dist) as machine:
        migrate(machine, *BOTH)
        yield machine


@pytest.fixture(scope="module")
def administered(installed):
    """One that all read commands share, with Pacemaker online."""
    with Machine(installed.root) as machine:
        machine.prepare("apt-get install --yes --no-install-recommends pcs crmsh", CHECKOUT)
        machine.boot()
        wait_online(machine)
        # Until a DC is elected, pcs may still show the node as unclean.
        wait_until(lambda: "partition with quorum" in machine.run("crm_mon", "-1").stdout, "the election of a DC")
        yield machine


def test_lintian_has_no_error_or_warning(dist):
    assert [line for line in (dist / "lintian.txt").read_text().splitlines() if line.startswith(("E:", "W:"))] == []


def test_a_release_sorts_above_any_build_of_its_candidates(dist):
    (package,) = dist.glob("corosyncd_*.deb")
    release, suffix = re.fullmatch(r"([\d.]+)(?:rc\d+)?(.*)", package.name.split("_")[1]).groups()
    assert subprocess.call(["dpkg", "--compare-versions", release + suffix, "gt", f"{release}rc99+git99991231000000+deb99"]) == 0


def test_daemon_and_libraries_are_compiled(node):
    node.run("journalctl", "--sync")
    assert "corosyncd runs compiled" in node.run("journalctl", "--unit=corosync").stdout
    assert node.run("python3", "-c", "import coroipc.ringbuffer as module; print(module.__file__)").stdout.endswith(".so\n")


def test_everything_works_under_the_hardened_unit(installed, monkeypatch):
    def shell(script):
        return node.run("sh", "-euc", script).stdout

    def wait_for(script):
        wait_until(lambda: not node.run("sh", "-c", script, check=False).returncode, script, lambda: shell("journalctl -n 100"))

    def check_client():
        wait_for("setpriv --reuid nobody --regid nogroup --clear-groups corosync-quorumtool | grep 'Total votes: *2'")

    monkeypatch.setenv("SYSTEMD_SECCOMP", "0")  # The filter of systemd-nspawn 252 rejects Landlock.
    with Machine(installed.root) as node:
        node.prepare(HARDENED, CHECKOUT)
        node.boot()
        wait_online(node)
        daemon = running(node)
        shell("systemd-analyze security --threshold=50 corosync.service; test -s /srv/state/ringid_1")
        shell(f"nsenter --mount --target {daemon.split()[0]} test -w /sys/fs/cgroup/cgroup.procs")  # For move_to_root_cgroup.
        in_force = shell("corosync-cmapctl -m stats stats.confinement.")
        assert "engine-cpg.active (str) = no_new_privs landlock capabilities seccomp" in in_force
        assert not re.search(r"missing \(str\) = \S", in_force)
        shell("systemd-run corosync-qnetd -f -s off; systemctl start corosync-qdevice; useradd another")
        check_client()

        shell("corosync-keygen; systemctl reload corosync")
        wait_for("grep 'now uses the new key' /var/log/corosync/corosync.log")
        shell("logrotate --force /etc/logrotate.conf")
        shell("sed -i 's|logfile: /var/log/corosync|logfile: /srv/log|' /etc/corosync/corosync.conf; corosyncctl reload")
        wait_for("grep 'Config reload requested' /var/log/corosync/corosync.log")
        shell("systemctl kill --kill-who=main --signal=USR1 corosync")
        wait_for("grep SIGUSR1 /srv/log/corosync.log && journalctl -u corosync | grep 'SIGUSR1 has no effect'")
        shell("systemctl stop 'systemd-journald*'; systemctl start systemd-journald-dev-log.socket systemd-journald")
        shell("systemctl kill --kill-who=main --signal=USR2 corosync")
        wait_for("journalctl -u corosync | grep 'SIGUSR2 has no effect'")
        wait_online(node)

        shell("systemctl stop pacemaker")
        for engine in ("cmap", "cpg", "wd"):
            shell(f"kill -KILL $(pgrep --full '^corosyncd: .*{engine}')")
            wait_for(f"grep 'Engine {engine} is back' /srv/log/corosync.log")
        shell("systemctl restart corosync-qdevice; systemctl start pacemaker")
        check_client()
        wait_online(node)
        assert running(node) == daemon
        log = shell("journalctl --boot --unit=corosync")
        assert not re.findall("(?:Traceback|Can't open|cannot be written|run without).*", log)

        shell("systemctl stop pacemaker corosync-qdevice")  # Restarting either would start the daemon again.
        shell("systemctl kill --signal=KILL corosync")
        wait_for("systemctl is-failed corosync")
        assert "status=0" in shell("systemctl show --property=ExecStopPost corosync")
        shell("systemctl start corosync")


def test_metrics_unit_is_disabled_and_works_with_the_recommended_packages(installed):
    with Machine(installed.root) as node:
        node.prepare("apt-get install --yes python3-prometheus-client python3-starlette python3-uvicorn", CHECKOUT)
        node.boot()
        assert node.run("systemctl", "is-enabled", "corosync-serve", check=False).stdout == "disabled\n"
        node.run("systemctl", "start", "corosync-serve")
        fetch = "import urllib.request as web; print(web.urlopen('http://127.0.0.1:9665/metrics').read().decode())"
        wait_until(
            lambda: "\ncorosync_up 1" in node.run("python3", "-c", fetch, check=False).stdout,
            "the metrics",
            lambda: node.run("journalctl", "--unit=corosync-serve").stdout,
        )


@pytest.fixture(scope="module")
def on_oldest(release, dist):
    """A machine with both packages of the oldest supported release, which are also in /root/previous."""
    with stocked(release, dist) as machine:
        shutil.copytree(packages.oldest_dist(release), machine.root / "root/previous")
        migrate(machine, *(f"/root/previous/{path.name}" for path in machine.root.glob("root/previous/*.deb")))
        yield machine


def running_version(node):
    return node.run("corosync-cmapctl", "-g", "runtime.daemon.version").stdout.split()[-1]


def test_upgrade_and_rollback_keep_the_daemon_its_configuration_and_its_state(on_oldest):
    def journal():
        return shell(node, "journalctl --sync; journalctl --boot --unit=corosync")

    files = "sha256sum /etc/corosync/authkey /etc/corosync/corosync.conf /var/lib/corosync/ringid_1"
    with Machine(on_oldest.root) as node:
        node.boot()
        wait_online(node)
        for archives, version in ((" ".join(BOTH), VERSION), ("/root/previous/*.deb", OLDEST_RELEASE)):
            daemon, stored = running(node), shell(node, files)
            record = shell(node, "cat /var/lib/corosync/fdata-events-*")
            output = shell(node, f"apt-get install --yes --no-remove --allow-downgrades {archives}")
            assert "the running daemon is still the old version" in output
            assert (running(node), shell(node, files), enabled(node)) == (daemon, stored, "enabled")
            assert shell(node, "dpkg --verify corosyncd corosyncd-compiled") == ""

            restarts = journal().count("Engine cmap is back")
            shell(node, "corosyncctl status; corosyncctl reload; corosyncctl reopen-logs")
            shell(node, "kill -KILL $(pgrep --full '^corosyncd: .*cmap')")
            wait_until(lambda before=restarts: journal().count("Engine cmap is back") > before, "the engine's restart", journal)
            assert running(node) == daemon

            node.run("systemctl", "restart", *SERVICES)
            wait_online(node)
            assert running_version(node) == version
            assert record
            assert record in shell(node, "cat /var/lib/corosync/fdata-events-*")
        assert "Traceback" not in journal()
        assert journal().count("corosyncd runs compiled") == 3


@pytest.mark.parametrize(
    ("ageing", "refusal"),
    [
        (AGE_PACKAGES, f"cannot upgrade from 1.2.0; first upgrade to {OLDEST_RELEASE}"),
        (AGE_DAEMON, f"version 1.2.0 is still running; first restart the daemon with {OLDEST_RELEASE} installed"),
    ],
    ids=["package", "daemon"],
)
def test_an_older_release_is_refused_before_anything_changes(on_oldest, ageing, refusal):
    state = "dpkg-query --show --showformat='${Status} ${Version}\\n' corosyncd corosyncd-compiled; dpkg-divert --list"
    with Machine(on_oldest.root) as node:
        node.boot()
        wait_online(node)
        shell(node, ageing)
        wait_online(node)
        before = running(node), shell(node, state)
        for command in (("apt-get", "install", "--yes", "--no-remove", *BOTH), ("dpkg", "--install", BOTH[1])):
            done = node.run(*command, check=False)
            assert (done.returncode != 0, refusal in done.stdout + done.stderr) == (True, True), done
            assert (running(node), shell(node, state)) == before
            assert shell(node, "dpkg --verify corosyncd corosyncd-compiled") == ""


def test_the_portable_tool_accepts_an_encrypted_cluster_on_a_host_without_our_libraries(release, dist):
    with stocked(release, dist) as node:
        shutil.copy(dist / "corosyncctl", node.root / "root")
        node.boot()
        wait_online(node)
        assert node.run("python3", "-c", "import cryptography", check=False).returncode == 1
        encrypt = "s/crypto_cipher: none/crypto_cipher: aes256/; s/crypto_hash: none/crypto_hash: sha256/"
        node.run("sh", "-ec", f"corosync-keygen; sed -i '{encrypt}' /etc/corosync/corosync.conf; systemctl restart corosync")
        node.run("./corosyncctl", "config", "check")
        doctor = node.run("./corosyncctl", "doctor", check=False)
        assert (doctor.stderr, "is valid, and in effect" in doctor.stdout) == ("", True), doctor.stdout
        node.run("./corosyncctl", "config", "set", "totem.token=5000")
        assert node.run("corosync-cmapctl", "-g", "runtime.config.totem.token").stdout.endswith("= 5000\n")
        assert "no daemon to install" in node.run("./corosyncctl", "install", "--yes", check=False).stderr


def test_compiled_modules_never_outlive_their_sources(node):
    assert node.run("dpkg", "--install", "corosyncd-next.deb", check=False).returncode != 0
    assert "slower pure Python" in install(node, "/root/corosyncd-next.deb")
    assert list(node.root.glob("usr/lib/python3/dist-packages/corosyncd__mypyc*")) == []


@pytest.mark.parametrize("release", ["trixie"], indirect=True)
def test_corosync_3_1_9_in_a_mixed_ring_survives_reloads_of_cipher_and_compression(release, dist):
    unpack = """
        apt-get satisfy --yes iproute2 nftables "$(dpkg-deb --field /root/corosyncd.deb Depends)"
        for package in /root/corosyncd.deb /root/corosyncd-compiled.deb; do
            dpkg-deb --fsys-tarfile $package | tar -x -C / ./usr/lib/corosyncd ./usr/lib/python3
        done
        cp -r tests /root
    """  # Installing it would divert Corosync's commands.
    with stocked(release, dist) as node:
        node.prepare(unpack, CHECKOUT)
        node.boot()
        wait_online(node)
        node.run("systemctl", "stop", *SERVICES)
        node.run("hostname", "lab")  # Otherwise every node would take itself for node1.
        assert "'3.1.9'" in node.run("corosync", "-v").stdout
        done = node.run("/usr/lib/corosyncd/bin/python", "-m", "tests.release.programs.mixed_reload", timeout=600)
        assert done.stdout.endswith("all nodes survived\n")


@pytest.mark.parametrize(("command", "shown"), ADMINISTRATION.items())
def test_the_commands_of_pcs_and_crmsh_read_a_running_node(administered: Machine, command: str, shown: str) -> None:
    done = administered.run(*command.split(), check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert shown in done.stdout


def test_pcs_changes_a_cluster_makes_another_one_and_kills_it(administered: Machine) -> None:
    before = running(administered)
    for command in NEW_CLUSTER:
        administered.run("sh", "-euc", command)
    assert administered.run("corosyncctl", "status").stdout.startswith("another")
    pid, _ = running(administered).split(maxsplit=1)
    assert pid != before.split()[0]
    administered.run("pcs", "cluster", "kill")
    assert administered.run("kill", "-0", pid, check=False).returncode != 0
