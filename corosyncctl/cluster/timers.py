"""The timers that ``config new`` writes and ``doctor`` recommends."""

from __future__ import annotations

from typing import Final

FAILURE_TIMERS: Final = {"token": 1800, "token_coefficient": 0, "token_retransmits_before_loss_const": 10}
"""Detecting a failed host takes the token timeout plus the consensus timeout (1.2 times as long): 4 s at any cluster size.

More retransmits shorten the token hold time. That matters because an idle ring's timers can start up to one hold time before an
outage.
"""
LINK_TIMERS: Final = {"knet_ping_interval": 200, "knet_ping_timeout": 900, "knet_pong_count": 1}
"""With these timers, Corosync resumes using a link within 0.4 s after an outage, instead of 1.8 s by default."""
