"""The order of notifications that dlm_controld and pmxcfs rely on."""

from contextlib import ExitStack
from select import select

import pytest

from corosynclab import DEADLINE, Lab
from libcmap import Cmap, Map
from libcpg import Deliver
from libquorum import NodeListNotification, QuorumNotification
from tests.cluster.steps import joined_cpg, wait_group
from tests.support.trackers import tracker

pytestmark = pytest.mark.extensive


def events_sent(node, name):
    with node.connect(lambda **options: Cmap(Map.STATS, **options)) as statistics:
        keys = {key: value.value for key, value in statistics.items("stats.ipcs.service3.")}
    (connection,) = (key.removesuffix("procname") for key, value in keys.items() if value == name)
    return keys[f"{connection}dispatched"]


def test_only_dlm_controld_waits_for_dlm_controld():
    with Lab(3) as lab, ExitStack() as stack:
        lab.start()
        group, *_ = [joined_cpg(stack, node, b"lockspace") for node in lab]
        wait_group(group, {1, 2, 3})
        dlm, other = (tracker(stack, lab[1], name, {1, 2, 3}) for name in ("dlm_controld", "other"))

        lab[3].kill()
        lab[1].next_membership(other, {1, 2}, quorate=True)
        assert select([group], [], [], 0)[0] == [group]
        lab[2].kill()
        lab[1].next_membership(other, {1}, quorate=False)
        assert events_sent(lab[1], "other") - events_sent(lab[1], "dlm_controld") == 3  # All but the first node list.

        received = [dlm.next_event(DEADLINE) for _ in range(4)]
        assert [type(event) for event in received] == [NodeListNotification, QuorumNotification] * 2
        assert [event.quorate for event in received[1::2]] == [True, False]


def test_a_loss_of_quorum_precedes_the_messages_of_the_new_ring():
    """pmxcfs applies a write if its last notification was quorate."""
    with Lab(2) as lab, ExitStack() as stack:
        lab.start()
        group, _ = [joined_cpg(stack, node, b"pve_dcdb_v1") for node in lab]
        wait_group(group, {1, 2})
        _unread, pmxcfs = (tracker(stack, lab[1], name, {1, 2}) for name in ("dlm_controld", "pmxcfs"))

        lab[2].kill()
        wait_group(group, {1})
        group.mcast(b"write", timeout=DEADLINE)
        assert next(event.data for event in group.events(DEADLINE) if isinstance(event, Deliver)) == b"write"
        assert [event.quorate for event in pmxcfs.events(0) if isinstance(event, QuorumNotification)] == [False]
