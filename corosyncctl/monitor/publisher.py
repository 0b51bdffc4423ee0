"""The background reader, which corosync-resources.service runs as root. It keeps the ``publication`` current.

Every few seconds it asks for the CIB's version, the history of fences and pacemakerd's state, and reads the rest after a change.
The scheduler runs in a thread of its own, without a poll's deadline, so that a slow forecast delays no news of an outage.
"""

from __future__ import annotations

import math
import os
import sys
import time
from collections.abc import Collection, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from typing import BinaryIO, Final

from coroipc.errors import CorosyncError
from coroipc.library import Deadline
from corosyncctl.cluster.pacemaker_presence import runs_pacemaker
from corosyncctl.cluster.programs import output_of
from corosyncctl.guard.sbd import seconds_of
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.host import dependents
from corosyncctl.pacemaker import publication, reader, tools
from corosyncctl.pacemaker.forecast import seconds_until_rules_change
from corosyncctl.pacemaker.publication import Placements, Publication, now
from corosyncctl.pacemaker.state import State
from corosyncctl.pacemaker.workload import Outage, Workload
from corosyncctl.startup import collect_as_usual, command_line
from corosyncctl.tool import Failed, printable
from libquorum import Quorum, QuorumNotification, Track

POLL_SECONDS: Final = 10.0
"""Most of the reader's CPU time is the three tools of each poll. An outage can need two polls, and must show within 30 s."""
EXAMINE_SECONDS: Final = 15.0
"""The time for one reading, apart from the forecast."""
WAIT_SECONDS: Final = 5.0
"""How long a reading waits for a new forecast, so that a quick one does not show as unknown."""
FORECAST_SECONDS: Final = 900.0
"""The time after which a forecast counts as hung."""
RETRY_SECONDS: Final = 60
"""When a forecast that has failed is repeated."""
RECHECK_SECONDS: Final = 900
"""The default of cluster-recheck-interval, after which a rule about the time may have another result."""
ABSENT_POLLS: Final = 2
"""The reader exits once Pacemaker has been absent for this many polls."""
_VERSION: Final = ("cibadmin", "--query", "--xpath=/cib", "--no-children")
_HISTORY: Final = ("stonith_admin", "--history=*", "--output-as=xml")
_LIFE_SIGN: Final = ("crmadmin", "--pacemakerd", "--quiet")


class Publisher:
    """The state between two polls."""

    def __init__(self) -> None:
        self._pool = ThreadPoolExecutor(1)
        self._state: State | None = None
        self._stamp: object = None
        """What was seen when the state was read."""
        self._running: Future[Placements] | None = None
        self._placements: Placements | None = None
        self._problem, self._problem_since = publication.last_problem()  # A crash and a restart solve nothing.
        self._outages: Sequence[Outage] = ()
        self._file: BinaryIO | None = None

    def poll(self) -> None:
        """Read Pacemaker, and replace the file. Raises OSError."""
        began, ring, earlier = now(), _ring(), self._problem
        self._problem = ""
        try:
            state = self._read(ring)
            deadline = Deadline(tools.SERVICE, EXAMINE_SECONDS)
            workload = dependents.with_facts(reader.examine(state, deadline, self._place, self._outages))
            self._outages = workload.outages
            _note_resources(state)
        except Failed as failure:
            self._state, workload = None, Workload(unknown=str(failure))
        self._problem = workload.unknown or self._problem
        if not (earlier and self._problem):
            self._problem_since = began
        if self._problem not in (earlier, ""):
            print(printable(f"No complete answer, because {self._problem}."), file=sys.stderr, flush=True)
        replaced = self._file
        self._file = publication.write(Publication(began, ring, workload, self._placements, self._problem, self._problem_since))
        if replaced:
            replaced.close()

    def _read(self, ring: str) -> State:
        """The status also changes with time, as when a failure expires, so it is read at least once for each forecast."""
        replies = [output_of(command, reader.PATIENT_SECONDS) for command in (_VERSION, _HISTORY, _LIFE_SIGN)]
        stamp = ring, replies, self._placements is not None and self._placements.expires < now()
        if self._state is None or stamp != self._stamp or None in replies:
            self._state, self._stamp = _without_messages(reader.fetch(reader.PATIENT_SECONDS)[0]), stamp
        return self._state

    def _place(self, state: State, settling: Collection[str], _deadline: Deadline) -> Sequence[NodeLoss]:
        key = reader.input_key(state, settling)
        for is_new in (False, True):
            if self._running and wait([self._running], WAIT_SECONDS if is_new else 0).done:
                self._placements, self._running = self._running.result(), None
            if self._placements and self._placements.is_current(key):
                self._problem = next((loss.unknown for loss in self._placements.losses if not loss.is_planned), "")
                return self._placements.losses
            self._running = self._running or self._pool.submit(_forecast, state, settling, key)
        self._problem = "the scheduler has not finished its forecast for the present state"
        raise Failed(self._problem)


def _without_messages(state: State) -> State:
    """Remove what the agents have said about their failures, since they quote their parameters."""
    for element in (*state.cib.iter("lrm_rsc_op"), *state.monitor.iter("failure")):
        element.attrib.pop("exit-reason", None)
        element.attrib.pop("exitreason", None)
    return state


def _forecast(state: State, settling: Collection[str], key: str) -> Placements:
    deadline, expires = Deadline(tools.SERVICE, FORECAST_SECONDS), math.inf
    try:
        expires = seconds_until_rules_change(state, deadline) + now()
        found = reader.placements(state, settling, deadline)
    except Failed as failure:
        found = reader.unplanned(state, str(failure))
    interval = seconds_of(state.properties.get("cluster-recheck-interval", "")) or RECHECK_SECONDS
    return Placements(key, min(expires, now() + (interval if all(it.is_planned for it in found) else RETRY_SECONDS)), found)


def _ring() -> str:
    """Return the present ring id; "" if the daemon does not tell it."""
    with suppress(CorosyncError), Quorum(timeout=reader.PATIENT_SECONDS) as quorum:
        quorum.trackstart(Track.CURRENT)
        for event in quorum.events(timeout=reader.PATIENT_SECONDS):
            if isinstance(event, QuorumNotification):
                return publication.ring_id(event.ring_nodeid, event.ring_sequence)
    return ""


def _note_resources(state: State) -> None:
    with suppress(OSError):
        if state.cib.find("configuration/resources/*") is None:
            publication.HAD_RESOURCES.unlink()
        elif not publication.HAD_RESOURCES.exists():
            publication.HAD_RESOURCES.touch()


def main() -> None:
    """Poll for as long as Pacemaker runs."""
    command_line(None)
    collect_as_usual()
    publisher, absent = Publisher(), 0
    while absent < ABSENT_POLLS:
        absent = 0 if runs_pacemaker() else absent + 1
        if not absent:
            publisher.poll()
        time.sleep(POLL_SECONDS)
    os._exit(0)  # A normal exit would wait for a forecast.


if __name__ == "__main__":
    main()
