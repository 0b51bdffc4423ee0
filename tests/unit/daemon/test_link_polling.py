"""When engines need not wake the executive."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

import pytest

from corosyncd.daemon.children.link_polling import LinkPolling

pytestmark = pytest.mark.pure


class Surroundings:
    """A loop with one timer, and links that note how they are read."""

    def __init__(self) -> None:
        self.timers: list[Callable[[], None]] = []
        self.polled: list[bool] = []
        self.polling = LinkPolling(cast(Any, self), cast(Any, self))

    def call_later(self, _seconds: float, callback: Callable[[], None]) -> object:
        self.timers.append(callback)
        return object()

    def set_polled(self, polled: bool) -> None:
        self.polled.append(polled)

    def time_passes(self) -> None:
        (callback,) = self.timers
        self.timers.clear()
        callback()


def test_links_are_polled_from_the_first_token_of_a_busy_ring_until_the_token_rests() -> None:
    node = Surroundings()
    for soon_again in (False, True, True, False):
        node.polling.token_came(soon_again=soon_again)
    assert node.polled == [True, False]


def test_doorbells_ring_again_when_the_token_stays_away() -> None:
    node = Surroundings()
    node.polling.token_came(soon_again=True)
    node.time_passes()
    assert node.polling.active  # It came meanwhile.
    node.time_passes()
    assert node.polled == [True, False]
    assert not node.timers


def test_a_pause_of_the_token_leaves_one_timer() -> None:
    node = Surroundings()
    for soon_again in (True, False, True):
        node.polling.token_came(soon_again=soon_again)
    assert len(node.timers) == 1
