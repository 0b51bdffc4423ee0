"""The shape of every ``--json`` output. It generates the manual's reference, and tests check real output against it."""

from __future__ import annotations

from typing import Final

from devtools.json_outputs.cluster import Groups, MapChange, Quarantines, Scalar
from devtools.json_outputs.configuration import ConfigCheck, ConfigDiff, ConfigShow, DryRun, Reload
from devtools.json_outputs.diagnosis import Doctor, Event, Explain, Quorum, Status, StatusWithoutDaemon

OUTPUTS: Final[dict[str, object]] = {
    "status": Status | StatusWithoutDaemon,
    "doctor": Doctor,
    "explain": Explain,
    "events": Event,
    "quorum": Quorum,
    "quarantine": Quarantines,
    "groups": Groups,
    "map list": dict[str, Scalar],
    "map get": Scalar,
    "map watch": MapChange,
    "reload": Reload,
    "reload --dry-run": DryRun,
    "config check": ConfigCheck,
    "config show": ConfigShow,
    "config diff": ConfigDiff,
}
"""The type of each line of a command's output."""
