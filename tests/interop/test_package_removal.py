"""The configuration that the Debian package's removal script leaves to Corosync. It runs on a lab node, without the package."""

import pytest

from devtools.lab.operated import operated
from tests.support.checkout import ROOT
from tests.support.packaged_example import EXAMPLE

pytestmark = pytest.mark.interop

SCRIPTS = ROOT / "packaging/debian"
PRERM = (SCRIPTS / "corosyncd.prerm").read_text().replace("#FUNCTIONS#", (SCRIPTS / "functions.sh").read_text())
EDITED = EXAMPLE.replace("debian", "edited")


def remove_package(cluster):
    cluster.install("dpkg-query", "exit 1")  # The script must not find an installed package's files.
    cluster[1].run("env", f"PATH={cluster.path}", "sh", "-c", PRERM, "prerm", "remove")


def test_a_corosync_conf_of_another_cluster_is_replaced_once():
    with operated(1) as cluster:
        conf = cluster[1].file.with_name("corosync.conf")
        conf.write_text(EDITED)
        remove_package(cluster)
        remove_package(cluster)
        assert cluster.ctl(1, f"config diff {cluster[1].file} {conf}")[0] == 0
        assert conf.with_name("corosync.conf.bak").read_text() == EDITED


def test_a_corosync_conf_stays_if_the_yaml_file_cannot_be_converted():
    with operated(1) as cluster:
        conf = cluster[1].file.with_name("corosync.conf")
        conf.write_text(EDITED)
        cluster[1].file.write_text("totem: [")
        remove_package(cluster)
        assert conf.read_text() == EDITED
