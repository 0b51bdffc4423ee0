"""A client learns of a failed node from its process group before it does from quorum, which dlm_controld relies on."""

from contextlib import ExitStack
from select import select

import pytest

from corosynclab import DEADLINE, Lab
from libcpg import Deliver
from tests.cluster.steps import joined_cpg, wait_group

pytestmark = [pytest.mark.extensive, pytest.mark.pure]


def test_only_a_majority_waits_long_for_a_client_that_sends_before_it_reads(customize):
    # Without the limit, the result does not depend on this process's speed.
    customize("from corosyncd.engines import head_start; head_start.MAJORITY_LIMIT_MS = float('inf')")
    with Lab(3) as lab, ExitStack() as stack:
        lab.start()
        survivor, *_ = clients = [joined_cpg(stack, node, b"lockspace") for node in lab]
        for client in clients:
            wait_group(client, {1, 2, 3})
        quorum = stack.enter_context(lab[1].quorum())
        lab[1].next_membership(quorum, {1, 2, 3})

        lab[3].kill()
        wait_group(clients[1], {1, 2})
        assert select([survivor, quorum], [], [], DEADLINE)[0] == [survivor]
        survivor.mcast(b"lock")
        assert select([quorum], [], [], 0.5)[0] == []
        assert wait_group(survivor, {1, 2}) == []
        lab[1].next_membership(quorum, {1, 2}, quorate=True)
        assert next(event.data for event in survivor.events(DEADLINE) if isinstance(event, Deliver)) == b"lock"

        lab[2].kill()
        lab[1].next_membership(quorum, {1}, quorate=False)
