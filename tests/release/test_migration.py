"""The manual's migration, upgrade and rollback on real kernels: no host is reset, no write is lost, and GFS2 stays consistent."""

import shutil

from corosyncd import OLDEST_RELEASE, VERSION
from tests.release import packages
from tests.release.guests.suite import Suite

INSTALL = "/root/dist/corosyncctl restart --all --run 'apt-get install -y --install-recommends /root/dist/*.deb'"
ROLL_BACK = "/root/dist/corosyncctl restart --all --run 'apt-get remove -y corosyncd'"


def distribute(cluster, package):
    """Put a package and the portable corosyncctl into an empty /root/dist on every node."""
    for file in (package, packages.portable_tool()):
        shutil.copy(file, cluster.folder)
    cluster.each(f"rm -rf /root/dist; mkdir /root/dist; cp /lab/{package.name} /lab/corosyncctl /root/dist")


def daemons(cluster):
    """Return the versions of corosyncd that are running, with "" for Corosync."""
    return set(cluster.each("corosync-cmapctl runtime. >/run/keys; sed -n 's/^runtime.daemon.version .* = //p' /run/keys"))


class Migration(Suite):
    daemon = "corosync"

    def test_migration_upgrade_and_rollback(self, cluster, admin):
        distribute(cluster, packages.oldest_package())
        admin.does("/root/dist/corosyncctl config check")
        admin.does(INSTALL)
        assert daemons(cluster) == {OLDEST_RELEASE}

        distribute(cluster, packages.current_package())
        admin.does(INSTALL)
        assert daemons(cluster) == {VERSION}

        admin.does(ROLL_BACK)
        assert daemons(cluster) == {""}
        cluster.check_file_system()


class TestThreeWithSbd(Migration):
    layout = "three-sbd"


class TestTwoWithPowerFencing(Migration):
    layout = "two-power"
