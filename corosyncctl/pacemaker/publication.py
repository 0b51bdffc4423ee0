"""The file in which root's background reader leaves Pacemaker's state for the users that may not ask Pacemaker.

It holds no parameter of a resource. Its writer keeps it locked, so that a reader can tell immediately when that has died.
"""

from __future__ import annotations

import fcntl
import grp
import json
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from coroipc.server.local_group import MONITOR_GROUP
from corosyncctl.cluster.codec import decode, encode
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.pacemaker.workload import Workload

UNIT: Final = "corosync-resources.service"
FILE: Final = Path("/run/corosync-resources/state.json")
"""Its directory exists for as long as the unit runs, or systemd keeps restarting it."""
HAD_RESOURCES: Final = Path("/var/lib/corosync/pacemaker-had-resources")
"""It exists if the CIB had resources when it was last read. That shows any user that a stopped Pacemaker should run."""
CURRENT_SECONDS: Final = 30
"""The age up to which a reading is shown."""
FAILING_SECONDS: Final = 180
"""After how long without an answer the reader is reported. Pacemaker's election can take two minutes."""


@dataclass(frozen=True)
class Placements:
    """The scheduler's part of each node's loss."""

    key: str
    """What identifies the input."""
    expires: float
    """When Pacemaker would check its rules again, on the clock of ``now``."""
    losses: Sequence[NodeLoss]

    def is_current(self, key: str) -> bool:
        """Return whether the scheduler would give the same result for this input now."""
        return self.key == key and now() < self.expires


@dataclass(frozen=True)
class Publication:
    """The content of the file. It is read by other versions during an upgrade, so a new field needs a default."""

    time: float
    """When the reading began, on the clock of ``now``."""
    ring: str
    """The ring id at that time."""
    workload: Workload
    placements: Placements | None = None
    problem: str = ""
    """Why a part of the reading is missing, as a clause."""
    problem_since: float = 0.0
    """When the readings began to have problems; without one, the same as ``time``."""


class Found(NamedTuple):
    """What the file has to say now."""

    workload: Workload
    """Only ``unknown`` is set unless the reading is current."""
    placements: Placements | None = None
    failure: str = ""
    """Why the reader has had no answer for too long, as a clause."""


def now() -> float:
    """Return the seconds since the boot, which no step of the clock affects."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def ring_id(representative: int, sequence: int) -> str:
    """Return the form in which the file has a ring id."""
    return f"{representative:x}.{sequence:x}"


def write(publication: Publication) -> BinaryIO:
    """Replace the file, and return it. It counts as current only while that stays open. Raises OSError."""
    FILE.parent.mkdir(exist_ok=True)
    new = FILE.with_suffix(".new")
    new.unlink(missing_ok=True)
    file = open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb")  # noqa: SIM115  # The caller closes it.
    fcntl.flock(file, fcntl.LOCK_EX)
    file.write(json.dumps(encode(publication)).encode())
    file.flush()
    with suppress(KeyError, PermissionError):
        os.fchown(file.fileno(), -1, grp.getgrnam(MONITOR_GROUP).gr_gid)
        os.fchmod(file.fileno(), 0o640)
    new.replace(FILE)
    return file


def read(snapshot: Snapshot) -> Found:
    """Return the last reading, if it is recent and from the snapshot's ring."""
    try:
        publication, is_alive = _read()
    except PermissionError:
        return Found(Workload(unknown=f"only root and the group {MONITOR_GROUP} may see the resources"))
    except (OSError, ValueError):
        with suppress(OSError):
            is_late = time.time() - FILE.parent.stat().st_mtime > FAILING_SECONDS
            return _outdated("has not read Pacemaker yet", is_late)
        return _outdated("is not running", False)
    age = now() - publication.time
    is_failing = now() - publication.problem_since > FAILING_SECONDS
    if not is_alive or not 0 <= age <= CURRENT_SECONDS:
        return _outdated(f"has not read Pacemaker for {age:.0f} s" if is_alive else "has exited", is_failing)
    if publication.ring != ring_id(snapshot.representative, snapshot.sequence):
        return _outdated("has not read Pacemaker since the membership changed", False)
    return Found(publication.workload, publication.placements, publication.problem if is_failing else "")


def last_problem() -> tuple[str, float]:
    """Return the problem that an earlier writer has left, and since when it had one."""
    with suppress(OSError, ValueError):
        return (publication := _read()[0]).problem, publication.problem_since
    return "", now()


def _outdated(predicate: str, is_failing: bool) -> Found:
    return Found(Workload(unknown=f"{UNIT} {predicate}"), failure=f"it {predicate}" if is_failing else "")


def _read() -> tuple[Publication, bool]:
    """Also return whether the writer is alive. It unlocks a file only after it has replaced that."""
    with FILE.open("rb") as file:
        publication = decode(Publication, json.load(file))
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return publication, True
        return publication, not os.fstat(file.fileno()).st_nlink
