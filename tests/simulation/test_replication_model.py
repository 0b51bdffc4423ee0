"""The exhaustive check of elections, with small bounds in CI and larger ones on demand."""

import pytest

from devtools.replication.model import FOUR, MUTANTS, SAFE, SMALL, Model, NoLastPromiseCheck

TWO_LEADERS = [
    "1 calls a ballot for epoch 3",
    "3 promises epoch 3 to 1",
    "3 restarts",
    "2 calls a ballot for epoch 2",
    "3 promises epoch 2 to 2",
    "4 promises epoch 2 to 2",
    "2 wins epoch 2 and writes 0",
    "3 acknowledges 0 entries in epoch 2",
    "4 promises epoch 3 to 1",
    "1 wins epoch 3 and writes 0",
    "4 restarts",
    "2 calls a ballot for epoch 3",
    "3 promises epoch 3 to 2",
    "4 promises epoch 3 to 2",
    "2 wins epoch 3 and writes 0",
]
"""What the search finds for four replicas without the last-promise check, which takes too long to repeat here."""


@pytest.mark.extensive
@pytest.mark.parametrize("bounds", [SMALL, SMALL._replace(directories=True, restarts=1)], ids=["memory", "directories"])
def test_elections_of_three_replicas_are_safe(bounds):
    model = Model(bounds)
    assert model.search() == []
    assert model.states > 10_000


@pytest.mark.extensive
@pytest.mark.parametrize("mutant", [mutant for mutant, bounds in MUTANTS.items() if bounds == SMALL])
def test_search_finds_the_mutant(mutant):
    assert mutant(SMALL).search()


@pytest.mark.extensive
@pytest.mark.exhaustive
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(("kind", "bounds"), [*SAFE, (NoLastPromiseCheck, FOUR)])
def test_larger_bounds(kind, bounds):
    trace = kind(bounds).search()
    assert (trace == []) == ((kind, bounds) in SAFE), trace


def test_four_replicas_need_the_last_promise_check():
    assert NoLastPromiseCheck(FOUR).replay(TWO_LEADERS) == "epoch 3 has two leaders"
    assert Model(FOUR).replay(TWO_LEADERS) == "impossible: 4 promises epoch 3 to 1"
