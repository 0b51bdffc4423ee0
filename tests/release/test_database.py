"""The manual's migration, upgrade and rollback on booted hosts, under a PostgreSQL that a client writes to throughout."""

import pytest

from tests.release import packages
from tests.release.booted import COMMAND_SECONDS, Command, booted_cluster
from tests.release.database import PACKAGES, Database
from tests.release.test_restart import PORTABLE, ROLL_BACK, check_daemons, restart, rolling_restart, succeed


@pytest.fixture(scope="module")
def database(tmp_path_factory):
    tree = packages.root_file_system("database", PACKAGES)
    with booted_cluster("three", "corosync", tmp_path_factory.mktemp("cluster"), tree=tree) as cluster:
        database = Database(cluster)
        database.start()
        yield database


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


@pytest.mark.parametrize("mode", ["--maintenance", ""], ids=["maintenance", "moving"])
def test_each_pass_keeps_every_write_and_moves_the_primary_at_most_once(database, mode, tmp_path):
    cluster = database.cluster
    (corosync,) = packages.corosync_archive().glob("*.deb")
    check_daemons(cluster, corosync)
    for name, package in (("migration", cluster.earlier_package), ("upgrade", cluster.current_package)):
        restart_all(database, PORTABLE, mode, f"apt-get install -y /root/{package.name}", tmp_path / f"{name}.txt")
        check_daemons(cluster, package)
    # The installed command removes itself halfway.
    restart_all(database, "corosyncctl" if mode else PORTABLE, mode, ROLL_BACK, tmp_path / "rollback.txt")
    check_daemons(cluster, corosync)


def test_control_a_lost_write_is_detected(database):
    number = min(database.confirmed())
    database.delete(number)
    assert database.lost() == {number}
