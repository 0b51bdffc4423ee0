"""The only departures from the default settings that labs and harnesses make to fit many daemons on a small host.

Any other setting belongs to the test that needs it. The fencing tests and a sample of the comparison use none of these.
"""

from __future__ import annotations

from typing import Final

NO_REAL_TIME: Final = {"sched_rr": "no"}
"""For ``system``. Real-time daemons starve their clients and the other rings, and Corosync busy-waits while it synchronises."""
FEW_IDLE_ROTATIONS: Final = {"seqno_unchanged_const": 3}
"""For ``totem``. With the default of 30 idle rotations after each message, a few rings take all of the host's CPU time."""
SHORT_TOKEN: Final = {"token": 1000, "token_coefficient": 0}
"""For ``totem``. Three nodes drop a failed one in 2.2 s instead of 8 s, which quick tests would otherwise spend waiting."""
