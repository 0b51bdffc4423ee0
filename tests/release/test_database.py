"""The manual's migration, playbook, upgrade and rollback on booted hosts, under a PostgreSQL that a client keeps writing to."""

from contextlib import contextmanager
from pathlib import Path

import pytest

from devtools.stack.history import now
from tests.release import playbook
from tests.release.booted import COMMAND_SECONDS, Command, booted_cluster, shell
from tests.release.database import VERSIONS, Database, root_file_system
from tests.release.restarts import PORTABLE, ROLL_BACK, check_daemons, check_rolled_back, restart, rolling_restart, succeed


@pytest.fixture(scope="module", params=VERSIONS)
def release(request):
    return request.param


def hosts(release, origin, folder):
    return booted_cluster("three", origin, folder, tree=root_file_system(release), release=release)


@pytest.fixture(scope="module")
def database(release, tmp_path_factory):
    with hosts(release, "corosync", tmp_path_factory.mktemp("cluster")) as cluster:
        database = Database(cluster)
        database.start()
        yield database


@contextmanager
def undisturbed(database):
    cluster, primary, since = database.cluster, database.primary(), now()
    yield
    database.wait_healthy()
    assert cluster.events("daemon-down", "pacemaker-down", "quorum-lost", "stop", "off", since=since) == []
    assert (database.primary(), database.lost()) == (primary, set())


def install_and_restart(database, mode, transcript):
    cluster = database.cluster
    with undisturbed(database):
        for node in cluster.nodes:
            shell(node, f"apt-get install -y /root/{cluster.current_package.name} corosync")
    restart_all(database, "corosyncctl", mode, None, transcript)


def restart_all(database, program, mode, command, transcript):
    """Restart from a replica's node, whose own package is then replaced while other nodes are still to come."""
    cluster, before = database.cluster, database.primary()
    replica = next(node for node in cluster.nodes if node.name != before.node)
    with rolling_restart(cluster, mode) as since:
        succeed(Command(replica, restart(program, mode, command), transcript, len(cluster.nodes) * COMMAND_SECONDS))
    database.wait_healthy()
    assert database.lost() == set()
    assert {host for host, _ in cluster.events("unfenced", since=since)} == {node.name for node in cluster.nodes}
    assert cluster.events("daemon-down", since=since)[-1][0] == before.node
    if mode:
        assert database.primary() == before
    else:
        assert database.primary().timeline == before.timeline + 1


def test_the_playbook_creates_a_cluster(release, tmp_path):
    with hosts(release, None, tmp_path) as cluster:
        shell(cluster[2], "systemctl start corosync; corosync-cmapctl -g totem.cluster_name | grep debian")
        assert all(playbook.play(cluster, tmp_path / "first.txt"))
        cluster.settle()
        check_daemons(cluster, cluster.current_package)
        assert playbook.play(cluster, tmp_path / "second.txt") == [0, 0, 0]


def test_the_playbook_changes_no_node_if_one_has_a_yaml_file(release: str, tmp_path: Path) -> None:
    with hosts(release, None, tmp_path) as cluster:
        shell(cluster[3], f"./corosyncctl config new node3={cluster.address(3)} --output /etc/corosync/corosync.yaml")
        assert playbook.play(cluster, tmp_path / "play.txt", status=2) == [0, 0, 0]
        assert "corosyncctl config convert" in (tmp_path / "play.txt").read_text()


@pytest.mark.parametrize("mode", ["--maintenance", ""], ids=["maintenance", "moving"])
def test_each_pass_keeps_every_write_and_moves_the_primary_at_most_once(database, mode, tmp_path):
    cluster = database.cluster
    check_rolled_back(cluster)
    install_and_restart(database, mode, tmp_path / "migration.txt")
    check_daemons(cluster, cluster.current_package)

    with undisturbed(database):
        playbook.play(cluster, tmp_path / "first-play.txt")
        assert playbook.play(cluster, tmp_path / "second-play.txt") == [0, 0, 0]

    downgrade = f"apt-get install -y --allow-downgrades /root/{cluster.oldest_package.name}"
    restart_all(database, PORTABLE, mode, downgrade, tmp_path / "downgrade.txt")
    check_daemons(cluster, cluster.oldest_package)
    if mode:
        upgrade = f"apt-get install -y /root/{cluster.current_package.name}"
        restart_all(database, "corosyncctl", mode, upgrade, tmp_path / "upgrade.txt")
    else:
        install_and_restart(database, mode, tmp_path / "upgrade.txt")
    check_daemons(cluster, cluster.current_package)

    restart_all(database, "corosyncctl", mode, ROLL_BACK, tmp_path / "rollback.txt")  # The command removes itself halfway.
    check_rolled_back(cluster)


def test_control_a_lost_write_is_detected(database):
    number = min(database.confirmed())
    database.delete(number)
    assert database.lost() == {number}
