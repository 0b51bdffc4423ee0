"""The first seeds of ``lease_sweeps``, and defects that they must find."""

from functools import partial

import pytest

from corosyncsim import simulate
from devtools.replication.lease_sweeps import any_faults, within_the_lease
from libcpg.replication import AsyncReplica
from libcpg.replication.core import Core
from libcpg.replication.leases.exchange import Leases
from libcpg.replication.state.lock_table import LockTable
from tests.support.series import series

SEEDS = series(range(1, 31), 0, in_ci=5)
PAUSE_AND_RESTART = partial(any_faults, kinds=["pause", "daemon restart"])


@pytest.mark.parametrize("seed", SEEDS)
def test_no_two_holders_overlap(seed):
    assert simulate(any_faults, seed=seed).grants


@pytest.mark.parametrize("seed", SEEDS)
def test_nobody_loses_a_lock_within_its_lease(seed):
    assert len(simulate(within_the_lease, seed=seed).grants) == 1


def ignores_grace(self, owner, leases=LockTable.leases):
    found = leases(self, owner)
    return {number: min(lease, 3.0) for number, lease in found.items()}


@pytest.mark.extensive
@pytest.mark.pure
@pytest.mark.parametrize(
    ("defect", "sweep", "finding", "first"),
    [
        ((LockTable, "leases", ignores_grace), partial(any_faults, kinds=["daemon pause"]), "two holders", 9),
        (
            (AsyncReplica, "_is_connected", lambda _: True),
            PAUSE_AND_RESTART,
            "two holders",
            2,
        ),
        ((Leases, "has_lapsed", lambda *_: True), partial(within_the_lease, mixed=False), "a lock was lost", 3),
        ((Core, "_renew_separately", lambda *_: None), partial(within_the_lease, mixed=False), "a lock was lost", 37),
    ],
    ids=[
        "grace is not waited for",
        "held ignores a closed connection",
        "a silent holder is expired",
        "a renewal waits for the disk",
    ],
)
def test_sweeps_find_planted_defects(monkeypatch, defect, sweep, finding, first):
    """``first`` is the seed at which the search starts, which only saves time."""

    def failure(seed):
        try:
            simulate(sweep, seed=seed)
        except (AssertionError, ExceptionGroup) as error:
            return repr(error)
        return ""

    monkeypatch.setattr(*defect)
    assert any(finding in failure(seed) for seed in range(first, first + 60))
