"""Vote totals whose majority overflows upstream's 8-bit field are rejected with a reason, from any source."""

from __future__ import annotations

from typing import Any

import pytest

from coroipc.errors import InvalidParameter
from corosynclab import Lab
from libcfg import Cfg
from libcmap import Cmap
from libvotequorum import Votequorum

SERVICE_REFUSED = 20
TOO_MANY = 510
REASON = "more than 509 votes need a quorum that does not fit the 8 bits"


@pytest.mark.parametrize(
    ("changes", "what"),
    [
        ({"quorum": {"expected_votes": TOO_MANY}}, f"quorum.expected_votes is {TOO_MANY}"),
        ({"quorum": {"device": {"model": "net", "votes": TOO_MANY - 1}}}, f"the sum of votes is {TOO_MANY}"),
    ],
    ids=["expected votes", "a device's votes"],
)
@pytest.mark.extensive
def test_vote_overflow_prevents_start(changes: dict[str, dict[str, Any]], what: str) -> None:
    with Lab(1, **changes) as cluster:
        cluster[1].start()
        assert cluster[1].wait_end() == SERVICE_REFUSED
        assert cluster[1].logged(what)
        assert cluster[1].logged(REASON)


@pytest.mark.extensive
def test_vote_overflow_is_refused_at_run_time(local_cluster) -> None:
    cluster = local_cluster(1)
    node = cluster[1]
    with node.connect(Votequorum) as votequorum, node.connect(Cmap) as cmap, node.connect(Cfg) as cfg:
        before = votequorum.getinfo()
        with pytest.raises(InvalidParameter):
            votequorum.setexpected(TOO_MANY)
        for node_id in (0, 1):
            with pytest.raises(InvalidParameter):
                votequorum.setvotes(TOO_MANY - 1 + node_id, node_id)
        node.wait_logged(f"{TOO_MANY} votes were refused: {REASON}", 3)
        cmap.set("quorum.expected_votes", TOO_MANY)
        node.wait_logged(f"quorum.expected_votes is {TOO_MANY}: {REASON}", 1)
        cmap.delete("quorum.expected_votes")
        cluster.configure(node, quorum={"expected_votes": TOO_MANY})
        with pytest.raises(InvalidParameter):
            cfg.reload_configuration()
        node.wait_logged(f"quorum.expected_votes is {TOO_MANY}: {REASON}", 2)
        assert votequorum.getinfo() == before
