"""Rate-limits repeated warnings: allows a burst per interval, and counts those that are suppressed."""

from __future__ import annotations

from collections import OrderedDict

MAXIMUM_SUBJECTS = 256
"""Maximum number of subjects tracked. The least recently used is evicted first."""


class RateLimit:
    """Allows ``burst`` lines per subject in each ``interval`` of seconds. The caller supplies the time."""

    def __init__(self, burst: int = 5, interval: float = 10.0) -> None:
        """Create the limiter. Each subject's interval begins with its first line."""
        self._burst = burst
        self._interval = interval
        # subject -> [start of the interval, lines logged, lines suppressed]
        self._subjects: OrderedDict[str, list[float]] = OrderedDict()

    def admit(self, subject: str, now: float) -> int | None:
        """Return None to suppress a line, otherwise the number of suppressed lines of this subject to report with it."""
        state = self._subjects.get(subject)
        if state is None:
            if len(self._subjects) >= MAXIMUM_SUBJECTS:
                self._subjects.popitem(last=False)
            self._subjects[subject] = [now, 1, 0]
            return 0
        self._subjects.move_to_end(subject)
        start, lines, left_out = state
        if now - start >= self._interval:
            state[:] = [now, 1, 0]
            return int(left_out)
        if lines < self._burst:
            state[1] = lines + 1
            return 0
        state[2] = left_out + 1
        return None
