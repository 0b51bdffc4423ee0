"""A real upgrade from Debian 12 to 13 under a running node, with the output of ``make deb`` as an apt source."""

import shutil

import pytest

from corosynclab import wait_until
from devtools.hosts.container import NAME, Machine
from devtools.stack.installation import SEED
from tests.release import packages
from tests.release.booted import shell
from tests.release.cache import CHECKOUT, TIME_LIMIT, debian
from tests.support.packaged import DEBIAN, check_nothing_is_left, check_unit, running, wait_online

SOURCE = "deb [trusted=yes] file:/srv/corosyncd ./"
INSTALL = "apt-get install --yes corosyncd corosyncd-compiled"
UPGRADE = "apt-get dist-upgrade --yes"
KEPT = ("corosyncd", "corosyncd-compiled", "corosync", "pacemaker")
PYTHON = "readlink /proc/$(systemctl show --property=MainPID --value corosync)/exe"


def offer(machine, release):
    shutil.rmtree(machine.root / "srv/corosyncd", ignore_errors=True)
    shutil.copytree(packages.current_dist(release), machine.root / "srv/corosyncd")


def journal(node):
    return shell(node, "journalctl --sync; journalctl --boot --unit=corosync")


def shut_down(node):
    shell(node, "systemctl stop pacemaker corosync; ! systemctl is-failed corosync")
    node.power_off()


@pytest.fixture(scope="module")
def debian12():
    """A configured node that is powered off."""
    assert SOURCE in (CHECKOUT / "docs/start/install.md").read_text()
    with Machine(debian("node", "bookworm", DEBIAN)) as machine:
        offer(machine, "bookworm")
        (machine.root / "etc/apt/sources.list.d/corosyncd.list").write_text(f"{SOURCE}\n")
        cib = "install --owner=hacluster --group=haclient --mode=600 /dev/stdin /var/lib/pacemaker/cib/cib.xml"
        machine.prepare(f"apt-get update; {INSTALL} --download-only; {cib} <<END{SEED}END", CHECKOUT)
        machine.boot()
        shell(machine, f"{INSTALL}; systemctl stop pacemaker corosync; corosyncctl setup --name web {NAME}=127.0.0.1")
        shut_down(machine)
        yield machine


@pytest.mark.parametrize(("offered", "compiled"), [("bookworm", False), ("trixie", True)])
def test_release_upgrade_keeps_the_stack_and_the_running_daemon(debian12, offered, compiled):
    with Machine(debian12.root) as node:
        offer(node, offered)
        download = f"sed -i s/bookworm/trixie/ /etc/apt/sources.list; apt-get update; {UPGRADE} --download-only"
        node.prepare(download, CHECKOUT, TIME_LIMIT)
        node.boot()
        wait_online(node)
        daemon = running(node)
        assert "corosyncd runs compiled" in journal(node)

        # Corosync's update would restart the daemon. Hold it back at first, so that the old daemon meets the new system.
        node.run(
            "sh", "-ec", f"apt-mark hold corosync; {UPGRADE} </dev/null; apt-get autoremove --purge --yes", timeout=TIME_LIMIT
        )
        assert shell(node, "cat /etc/debian_version").startswith("13.")
        assert (
            shell(node, f"dpkg-query --show --showformat='${{db:Status-Status}} ' {' '.join(KEPT)}").split() == ["installed"] * 4
        )
        assert shell(node, "dpkg --verify corosyncd corosyncd-compiled") == ""

        assert shell(node, PYTHON) == "/usr/bin/python3.11 (deleted)"
        shell(node, "corosyncctl key rotate --ssh; corosyncctl reopen-logs; kill -KILL $(pgrep --full '^corosyncd: .*cmap')")
        wait_until(lambda: "Engine cmap is back" in journal(node), "the engine's restart", lambda: journal(node))
        shell(node, "corosyncctl wait --quorate")
        assert running(node) == daemon
        assert "Traceback" not in journal(node)

        shell(node, f"apt-mark unhold corosync; {UPGRADE} </dev/null")  # This moves its unit from /lib to /usr/lib.
        assert shell(node, "dpkg --verify corosync; dpkg --verify corosyncd") == ""  # One call would mix up the checksums.
        assert shell(node, PYTHON) == "/usr/bin/python3.13"

        shut_down(node)
        node.boot()
        wait_online(node)
        assert shell(node, PYTHON) == "/usr/bin/python3.13"
        assert ("corosyncd runs compiled" in journal(node)) == compiled
        assert shell(node, "corosyncctl status").startswith("web")
        shell(node, "corosyncctl reload; python3 -c 'import libcpg; libcpg.Cpg().local_nodeid()'")
        assert list(node.root.glob("usr/lib/corosyncd/lib/common/corosyncd/daemon/__pycache__/main.cpython-313.pyc"))

        shell(node, "apt-get purge --yes corosyncd")
        check_unit(node, "corosync")
        check_nothing_is_left(node)
