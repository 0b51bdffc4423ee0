"""A daemon that refuses the connection for the test message is not healthy."""

from datetime import datetime
from unittest.mock import Mock

import pytest

from coroipc.errors import LibraryError, NoSpace, TryAgain
from corosyncctl.cluster import probe, snapshot
from corosyncctl.commands.status import exit_status
from corosyncctl.diagnose import faults

HEALTHY = snapshot.Snapshot("lab", 1, True, 1, 4, None, (snapshot.Node(1, "node1", True, 1, ()),), 3.0, 0, 0)


@pytest.mark.parametrize(("error", "status"), [(LibraryError, 1), (NoSpace, 1), (TryAgain, 0)])
def test_status_fails_if_cpg_refuses_the_probe(monkeypatch, error, status):
    monkeypatch.setattr(probe, "Cpg", Mock(side_effect=error("connect")))
    monkeypatch.setattr(snapshot, "take", lambda: HEALTHY)
    found = snapshot.Snapshot.from_json(snapshot.take_probed().as_json())
    assert exit_status(found) == status
    assert [each.kind for each in faults.find(found, [], datetime.now().astimezone())] == [faults.Kind.REFUSED] * status
