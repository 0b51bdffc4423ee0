"""The base class of tests that share one boot of a cluster."""

import os
from pathlib import Path

import pytest

from tests.release.guests.administrator import Administrator
from tests.release.guests.cluster import Cluster, started


class Suite:
    """``GUESTS=FOLDER`` runs the tests on a cluster that ``python -m tests.release.guests`` keeps up."""

    layout: str
    daemon = "corosyncd"

    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, tmp_path_factory):
        if folder := os.environ.get("GUESTS"):
            yield Cluster(cls.layout, Path(folder))
        else:
            with started(cls.layout, tmp_path_factory.mktemp(cls.layout), cls.daemon) as cluster:
                yield cluster

    @pytest.fixture
    def admin(self, cluster, request):
        """Afterwards, no resource may have failed, and no watchdog may be running out."""
        administrator = Administrator(cluster)
        administrator.check()
        failures = request.session.testsfailed
        yield administrator
        if request.session.testsfailed > failures:
            return
        assert "<failure " not in cluster.run("node1", "crm_mon --output-as=xml"), cluster.folder
        if cluster.layout.sbd:
            cluster.each(". /etc/default/sbd; sleep $((SBD_WATCHDOG_TIMEOUT + 5))")
        administrator.check()
