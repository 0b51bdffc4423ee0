"""The timers that ``config new`` writes and ``doctor`` recommends."""

from __future__ import annotations

from typing import Final

FAILURE_TIMERS: Final = {"token": 1800, "token_coefficient": 0, "token_retransmits_before_loss_const": 10}
"""A lost host costs the token timeout plus the consensus timeout, which is 1.2 times as long: 4 s with any number of nodes.

More retransmits shorten the token hold, by which an idle ring's timers may start before an outage does.
"""
LINK_TIMERS: Final = {"knet_ping_interval": 200, "knet_ping_timeout": 900, "knet_pong_count": 1}
"""With these, Corosync uses a link again 0.4 s after an outage at the latest. By default it takes 1.8 s."""
