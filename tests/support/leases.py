"""A scenario for a lock's lease that runs on either daemon."""

import time
from contextlib import ExitStack

import pytest

from corosynclab import DEADLINE, wait_until
from libcfg import Cfg
from libcpg.replication import Lock, ReplicatedDictionary


def outlast_a_bystander_after_a_reload(lab):
    """The lab's ``token`` is 1 s. The stall after the reload is longer than the lease before it."""
    with ExitStack() as stack:
        first, second, _ = (stack.enter_context(node.connect(ReplicatedDictionary, "a", [1, 2, 3], create=True)) for node in lab)
        holder, waiter, leases = Lock(first, "job"), Lock(second, "job"), first._replica._core._leases.own
        holder.acquire(DEADLINE)
        wait_until(lambda: leases.asking, "a lease")
        before = leases.asking
        for node in lab:
            lab.configure(node, totem={"token": 3000})
        with lab[1].connect(Cfg, timeout=DEADLINE) as cfg:
            cfg.reload_configuration()
        wait_until(lambda: leases.asking == pytest.approx(before + 2.2 * 2), "the new timers")
        wait_until(lambda: leases._granted.get(2, 0) > time.monotonic() + before + 3, "a longer lease")
        with lab.cut(3):
            lab.wait_ring({1, 2})
            assert (waiter.try_acquire(DEADLINE), holder.held) == (None, True)
        lab.wait_ring({1, 2, 3})
        lab.cut(1)
        waiter.acquire(DEADLINE)
        assert not holder.held
