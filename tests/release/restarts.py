"""Rolling restarts and rollbacks of a booted cluster, and the checks that follow them."""

import contextlib
import shlex

from corosynclab.waiting import execute
from devtools.stack.history import now
from tests.release import packages

PORTABLE = "/root/corosyncctl"
ROLL_BACK = "apt-get remove -y corosyncd"


def restart(program, mode, command=None):
    return shlex.join([*program.split(), "restart", "--all", *mode.split(), *(("--run", command) if command else ())])


def succeed(command):
    assert command.wait() == 0, command.output()
    return command.output()


def check_daemons(cluster, package):
    """Check that every node runs the daemon of a package file."""
    expected = execute("dpkg-deb", "--show", "--showformat=${Package}=${Version}", package).stdout
    assert cluster.daemons() == {cluster.name(number): expected for number in cluster.numbers}


def check_rolled_back(cluster):
    check_daemons(cluster, *packages.corosync_archive(cluster.release).glob("*.deb"))


def check_safe(cluster, since):
    assert cluster.events("off", "quorum-lost", since=since) == [], str(cluster.history())
    assert cluster.most_down(since) <= 1, str(cluster.history())


@contextlib.contextmanager
def rolling_restart(cluster, mode):
    """Check that the block restarts every node safely, and leaves the cluster as it was. Yields the time of its start."""
    settings, hosts, since = cluster.settings(), cluster.running(), now()
    yield since
    for node in cluster.nodes:  # Without waiting: the command must not return before the nodes are ready.
        assert node.run("systemctl", "is-active", *cluster.units, check=False).stdout.split() == ["active"] * len(cluster.units)
    cluster.settle()
    check_safe(cluster, since)
    assert {host for host, _ in cluster.events("daemon-down", since=since)} == {node.name for node in cluster.nodes}
    assert cluster.settings() == settings
    assert len(cluster.running()) == len(hosts) == 1
    if mode:
        assert cluster.events("start", "stop", since=since) == [], str(cluster.history())
