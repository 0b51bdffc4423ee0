"""The parallel map returns results in order, and a failure of one item does not affect the others."""

from __future__ import annotations

import os
import signal

import pytest

from devtools.simulator.parallel import parallel_map


def squared(number: int) -> int:
    if number == 3:
        raise ValueError("three is odd")
    if number == 5:
        os.kill(os.getpid(), signal.SIGKILL)
    return number * number


@pytest.mark.extensive
def test_a_worker_that_raises_or_dies_fails_only_its_own_item() -> None:
    done = list(parallel_map(squared, (6, 5, 4, 3), 2))
    assert [one.result for one in done] == [36, None, 16, None]
    assert done[1].failure == f"its process exited with status {-signal.SIGKILL}"
    assert done[3].failure.endswith("ValueError: three is odd")
