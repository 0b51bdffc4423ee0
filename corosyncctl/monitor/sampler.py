"""Keeps a recent reading of the daemon, and the last hour's history.

Only background threads call the daemon, so a hung daemon blocks nothing else. The reading then ages, and is treated as missing.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from collections import deque
from contextlib import closing, suppress
from typing import Final, NamedTuple

from coroipc.errors import AccessDenied, CorosyncError, LibraryError, TryAgain
from corosyncctl.cluster.handshakes import with_handshakes
from corosyncctl.diagnose.collect.events import recent
from corosyncctl.diagnose.history.event import members_changed
from corosyncctl.diagnose.model.observations import Files
from corosyncctl.monitor.readings import LAST_LONG_PAUSE, DaemonMonitor, Reading, any_engine_accepts, compare_files
from corosyncctl.tool import printable

BACKGROUND_SECONDS: Final = 5.0
"""The interval between background readings, between test messages, and between the points of a latency plot."""
HUNG_SECONDS: Final = 4.0
"""A daemon that has not replied within this time counts as hung."""
GAP_SECONDS: Final = BACKGROUND_SECONDS + HUNG_SECONDS
"""A longer time between two readings was not observed."""
COMPARE_SECONDS: Final = 300.0
RECHECK_SECONDS: Final = 20.0
"""The interval between comparisons of the files with the daemon while they differ.

It is short because a change of the encryption key sends no event.
"""
HISTORY_SECONDS: Final = 3600.0
MEMBERSHIPS_KEPT: Final = 500
LATENCIES_KEPT: Final = 60
_STARTING: Final = "the daemon has not replied yet"
NOT_RUNNING: Final = "the daemon is not running"
ENGINE_LOST: Final = "one of the daemon's engines cannot be reached, as during its restart; if this lasts, see corosyncctl status"
HUNG: Final = "the daemon does not respond: it is hung, or this host is overloaded"
DENIED: Final = "the daemon denies this user access: corosyncd admits the group corosync-monitor, Corosync needs a uidgid entry"
_TICK_SECONDS: Final = 0.1
_RECONNECT_SECONDS: Final = 0.5


class Membership(NamedTuple):
    """The members and the quorum state from ``time`` onwards; None while they are unknown."""

    time: float
    members: frozenset[int] | None
    quorate: bool | None = None


def _was_away(before: Reading, after: Reading) -> bool:
    """Return whether the daemon or this process did not run for a while between two readings."""
    has_paused = before.counters.get(LAST_LONG_PAUSE) != after.counters.get(LAST_LONG_PAUSE)
    return has_paused or after.time - before.time > GAP_SECONDS


class Sampler:
    """Observes the local daemon from ``start`` until the process exits. It is thread-safe."""

    def __init__(self, config: str = "") -> None:
        """Set the configuration file to compare with the daemon."""
        self.config = config
        self._updated = threading.Condition()
        self._wanted = threading.Event()
        self._asked_at: float | None = None
        self._read_at = float("-inf")
        self._error = _STARTING
        self._reloads = (0.0, 0)
        self.last: Reading | None = None
        """The latest reading, however old; see ``error``."""
        self.state_directory = ""
        self.files: Files | None = None
        self.stalls = 0
        self.memberships: deque[Membership] = deque(maxlen=MEMBERSHIPS_KEPT)
        self.starts: deque[float] = deque(maxlen=MEMBERSHIPS_KEPT)
        """The times at which the daemon started."""
        self.history: deque[Reading] = deque(maxlen=LATENCIES_KEPT)
        self.listed_since: dict[int, float] = {}
        """The earliest time at which each node is known to have been in the cluster. Before that, it was not missing."""
        self._configured_at = float("inf")

    def start(self) -> None:
        """Start observing."""
        for target in (self._observe, self._compare):
            threading.Thread(target=target, daemon=True).start()

    @property
    def error(self) -> str:
        """Why ``last`` is not current; empty if it is."""
        asked_at = self._asked_at
        if asked_at is not None and time.monotonic() - asked_at >= HUNG_SECONDS:
            return HUNG
        return self._error

    def request(self, age: float) -> bool:
        """Request a new reading if the last is older than ``age`` seconds. Return whether one was requested."""
        if outdated := time.monotonic() - self._read_at > age:
            self._wanted.set()
        return outdated

    def current(self, age: float) -> Reading | None:
        """Return a reading of at most this age, or the last one if the daemon is slow; None if it is down or hung."""
        with self._updated:
            before = self._read_at
            if self.request(age):
                for _ in range(2):  # Wait twice: a hung daemon is detected after the first wait, but a slow one gets more time.
                    if self._updated.wait_for(lambda: self._read_at > before or self.error not in ("", _STARTING), HUNG_SECONDS):
                        break
            return None if self.error else self.last

    def _progress(self) -> None:
        self._error = self.error  # A hang lasts until the next reading is complete.
        self._asked_at = time.monotonic()

    def _observe(self) -> None:
        while True:
            self._asked_at = self._asked_at or time.monotonic()
            try:
                with closing(DaemonMonitor(self._progress)) as connection:
                    self._follow(connection)
            except TryAgain:
                pass  # The daemon is starting or synchronising. It counts as hung if this persists.
            except (CorosyncError, OSError) as error:
                reason = self._reason(error)
                if reason == DENIED and self._error != DENIED:  # In the metrics, this looks as if the daemon were down.
                    print(f"corosyncctl: {DENIED}", file=sys.stderr, flush=True)
                with self._updated:
                    self._error, self._asked_at = reason, None
                    self._remember(time.time(), None)
                    self._updated.notify_all()
            time.sleep(_RECONNECT_SECONDS)

    def _reason(self, error: Exception) -> str:
        """Return why there is no reading. A daemon that was down counts as down until all of its engines have started."""
        if isinstance(error, AccessDenied):
            return DENIED
        if type(error) is not LibraryError:
            return printable(str(error))
        return ENGINE_LOST if self._error != NOT_RUNNING and any_engine_accepts() else NOT_RUNNING

    def _follow(self, connection: DaemonMonitor) -> None:
        self.state_directory = connection.state_directory
        if self.last is None and self.state_directory:
            self._recall()
        connected_at = time.monotonic()
        due, stalled, probed_at = True, None, float("-inf")
        while True:
            now = time.monotonic()
            self._asked_at = self._asked_at or now
            if start := now - probed_at >= BACKGROUND_SECONDS:
                probed_at = now
            before, stalled = stalled, connection.probe(start=start)
            if stalled and not before:
                self.stalls += 1
            due = due or stalled != before or self._wanted.is_set() or now - self._read_at >= BACKGROUND_SECONDS
            if due:
                with suppress(TryAgain):
                    self._publish(connection.read())
                    self._reloads, due = (connected_at, connection.reloads), False
            if not due:
                self._asked_at = None
            due |= connection.wait(_TICK_SECONDS)

    def _publish(self, reading: Reading) -> None:
        snapshot = reading.snapshot
        with self._updated:
            if self.last is not None and (self.error or _was_away(self.last, reading)):
                self._remember(self.last.time, None)
            if self._error == NOT_RUNNING:
                self.starts.append(reading.time)
            since = reading.time if self.last else min(reading.time, self._configured_at)
            self.listed_since = {node.id: min(self.listed_since.get(node.id, since), since) for node in snapshot.nodes}
            span = max(snapshot.token_timeout_seconds, 3 * BACKGROUND_SECONDS) + BACKGROUND_SECONDS
            watched = [*(earlier for earlier in self.history if 0 <= reading.time - earlier.time <= span), reading]
            derived = with_handshakes([sample.snapshot for sample in watched], reading.time - watched[0].time)
            if not self.history or not 0 <= reading.time - self.history[-1].time < BACKGROUND_SECONDS - 1:
                self.history.append(reading)
            self._remember(reading.time, frozenset(node.id for node in snapshot.nodes if node.member), snapshot.quorate)
            self.last, self._error, self._asked_at, self._read_at = reading._replace(snapshot=derived), "", None, time.monotonic()
            self._wanted.clear()
            self._updated.notify_all()

    def _remember(self, moment: float, members: frozenset[int] | None, quorate: bool | None = None) -> None:
        # A gap is noticed only at its end, and what was logged just before that end happened within it.
        while members is None and self.memberships and self.memberships[-1].time > moment:
            self.memberships.pop()
        if not self.memberships or self.memberships[-1][1:] != (members, quorate):
            self.memberships.append(Membership(moment, members, quorate))
        while len(self.memberships) > 1 and self.memberships[1].time < moment - HISTORY_SECONDS:
            self.memberships.popleft()

    def _recall(self) -> None:
        """Fill the history from the flight record, so that it outlasts a restart of this process.

        A crash or a power failure leaves no entry, so the time from a run's last entry until the next start is unknown.
        """
        members: frozenset[int] | None = None
        quorate = False
        formed: float | None = None  # When the ring formed, until its quorum has been decided.
        with self._updated:
            self.memberships.clear()
            self.starts.clear()
            events = recent(self.state_directory)
            for previous, event in zip(events[:1] + events, events, strict=False):
                moment = event.time.timestamp()
                if event.name == "sync_completed" or event.is_long_pause:
                    formed = None
                if event.kind in ("start", "reload"):
                    self._configured_at = moment
                if event.kind == "start":
                    members, quorate, formed = frozenset(), False, None
                    self.starts.append(moment)
                    self._remember(min(previous.time.timestamp(), moment), None)
                elif event.kind == "stop":
                    members = None
                    self._remember(moment, None)
                elif event.is_long_pause:  # The ring that follows ends the gap.
                    self._remember(moment - event.fields["pause_ms"] / 1000, None)
                elif event.kind in ("ring", "quorate", "no quorum") and members is not None:
                    joined, left = members_changed(event)
                    members, quorate = members - left | joined, quorate if event.kind == "ring" else event.kind == "quorate"
                    self.listed_since = dict.fromkeys(joined, moment) | self.listed_since
                    if event.kind == "ring":
                        formed = moment
                    elif formed is not None:  # The new ring never had the quorum state of the old one.
                        while self.memberships and self.memberships[-1].time >= formed:
                            self.memberships.pop()
                    self._remember(moment if formed is None else formed, members, quorate)

    def past(self) -> tuple[list[Membership], list[Reading]]:
        """Return copies of the memberships and of the readings for plots."""
        with self._updated:
            return list(self.memberships), list(self.history)

    def _compare(self) -> None:
        """Compare the files with the daemon after either changes. This has its own thread, since it may block on DNS."""
        paths: list[str] = []
        compared: object = None
        while True:
            time.sleep(_RECONNECT_SECONDS)
            period = RECHECK_SECONDS if self.files and self.files.differ else COMPARE_SECONDS
            state = (self._reloads, [_modified(path) for path in paths], time.monotonic() // period)
            if self.last is not None and not self.error and state != compared:
                try:
                    self.files, paths = compare_files(self.config, self.last.snapshot)
                    compared = state
                except (CorosyncError, OSError):
                    self.files = None


def _modified(path: str) -> int | None:
    try:
        return os.stat(path).st_ctime_ns
    except OSError:
        return None
