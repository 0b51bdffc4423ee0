"""A scenario for a lock's lease that runs on either daemon."""

from contextlib import ExitStack

import pytest

from corosynclab import DEADLINE, wait_until
from libcfg import Cfg
from libcpg.replication import Lock, ReplicatedDictionary


def outlast_a_bystander_after_a_reload(lab):
    """The lab's ``token`` is 1 s. The stall after the reload is longer than the lease before it."""
    with ExitStack() as stack:
        first, second, _ = (
            stack.enter_context(node.connect(ReplicatedDictionary, "a", [1, 2, 3], create=True, state_directory=None))
            for node in lab
        )
        holder, waiter, lease = Lock(first, "job"), Lock(second, "job"), first._replica._core._leases.own
        holder.acquire(DEADLINE)
        before = lease.term.default
        for node in lab:
            lab.configure(node, totem={"token": 3000})
        with lab[1].connect(Cfg, timeout=DEADLINE) as cfg:
            cfg.reload_configuration()
        wait_until(lambda: lease.term.default == pytest.approx(before + 2.2 * 2, abs=0.01), "the new timers")
        with lab.cut(3):
            lab.wait_ring({1, 2})
            assert (waiter.try_acquire(DEADLINE), holder.held) == (None, True)
        lab.wait_ring({1, 2, 3})
        lab.cut(1)
        waiter.acquire(DEADLINE)
        assert not holder.held
