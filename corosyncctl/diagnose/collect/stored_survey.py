"""The form in which a support bundle stores what ``--ssh`` has observed on all nodes, so that it gets the same diagnosis."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Any, Final

from corosyncctl.cluster.codec import decode, encode
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.cluster.unconfigured import Unconfigured
from corosyncctl.diagnose.model.observations import Files, Observations
from corosyncctl.pacemaker.workload import Workload
from corosyncctl.tool import printable

FILE: Final = "survey.json"


@dataclass(frozen=True)
class _Daemons:
    """The fields of ``Observations`` that ``with_states`` fills, apart from ``files`` and ``unconfigured``."""

    views: dict[int, Snapshot]
    strangers: dict[int, Snapshot]
    boots: dict[int, str]
    uptimes: dict[int, float]
    hung: list[int]
    stopped: list[int]
    restarting: list[int]
    workload: Workload | None = None
    stopped_pacemakers: Sequence[int] = ()
    workloads: Mapping[int, Workload] = field(default_factory=dict)


def stored(observed: Observations, files: Mapping[int, Files]) -> str:
    """Return the text of FILE. ``files`` are the nodes' files without their secrets."""
    values = {each.name: getattr(observed, each.name) for each in fields(_Daemons)}
    daemons = {name: encode(sorted(value) if isinstance(value, set) else value) for name, value in values.items()}
    unconfigured = {node: each._asdict() for node, each in observed.unconfigured.items()}
    present = {name: value for name, value in daemons.items() if value is not None}
    return json.dumps(present | {"files": {node: own._asdict() for node, own in files.items()}, "unconfigured": unconfigured})


def restored(observed: Observations, text: str) -> Observations:
    """Add the content of FILE to one node's observations. Raises ValueError, KeyError, TypeError, AttributeError."""
    data = json.loads(text)
    daemons = decode(_Daemons, data)
    return replace(
        replace(observed, **vars(daemons)),
        hung=set(daemons.hung),
        stopped=set(daemons.stopped),
        asked=True,
        files={int(node): files_of(own) for node, own in data["files"].items()},
        unconfigured={int(node): _unconfigured(each) for node, each in data["unconfigured"].items()},
    )


def files_of(data: Mapping[str, Any]) -> Files:
    """Build a node's ``Files`` from their JSON form."""
    errors, pending, needs_restart, all_stopped, refused = (
        list(map(printable, data[name])) for name in ("errors", "pending", "needs_restart", "all_stopped", "refused")
    )
    settings, key = data.get("settings"), data.get("key_digest")
    settings = None if settings is None else {printable(name): printable(value) for name, value in settings.items()}
    return Files(errors, pending, needs_restart, data["key_in_force"], settings, key and printable(key), all_stopped, refused)


def _unconfigured(data: Mapping[str, Any]) -> Unconfigured:
    found = Unconfigured(**{name: data[name] for name in Unconfigured._fields if name in data})
    return found._replace(predicate=printable(found.predicate))
