"""Which timers the driver serves. The order of a token visit is tested in tests/unit/daemon/test_node.py."""

from math import inf
from unittest.mock import Mock

import pytest

from corosyncd.executive.driver import DRAIN_READ_LIMIT, Driver

pytestmark = pytest.mark.pure


def parts():
    """Return a ring whose timer is due at 1 s, with an idle user and network."""
    ring = Mock(next_timer=lambda: 1.0, outputs=list)
    return ring, Mock(next_timer=lambda: inf), Mock(transport_timer=lambda: inf, receive=list)


def test_a_flood_of_datagrams_does_not_starve_the_timers():
    ring, user, io = parts()
    io.receive = Mock(side_effect=[[(b"datagram", 0, 2)]] * 2 * DRAIN_READ_LIMIT + [[]])
    driver = Driver(ring, user, io)
    driver.start_ring(0.0)
    driver.timer_expired(1.0)
    assert ring.receive.call_count == DRAIN_READ_LIMIT
    ring.handle_timer.assert_called_once_with(1.0)


def test_a_pending_change_of_the_node_list_is_checked_when_it_is_due():
    node_list = Mock(due=0.5)
    driver = Driver(*parts(), node_list=node_list)
    for now in (0.4, 0.5):
        driver.timer_expired(now)
    node_list.handle_timer.assert_called_once_with(0.5)
