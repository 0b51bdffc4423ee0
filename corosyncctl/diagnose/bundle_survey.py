"""Stores in a support bundle what ``--ssh`` has observed on all nodes, so that the bundle gets the same diagnosis.

The rules only ask whether two nodes' keys or private settings are equal. Each such value is therefore replaced by a number that
equal values share. Unlike a digest, it depends only on the order of the nodes, so no guess of a secret can be tested against it.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from typing import Any, Final

from corosyncctl.change.codec import decode, encode
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.cluster.unconfigured import Unconfigured
from corosyncctl.cluster.workload import Workload
from corosyncctl.diagnose import privacy
from corosyncctl.diagnose.model.case import Case, Files
from corosyncctl.tool import printable

FILE: Final = "survey.json"


@dataclass(frozen=True)
class _Daemons:
    """The fields of ``Case`` that ``with_states`` fills, apart from ``files`` and ``unconfigured``."""

    views: dict[int, Snapshot]
    strangers: dict[int, Snapshot]
    boots: dict[int, str]
    uptimes: dict[int, float]
    hung: list[int]
    stopped: list[int]
    restarting: list[int]
    workload: Workload | None = None


def stored(case: Case) -> str:
    """Return the text of FILE."""
    values = {each.name: getattr(case, each.name) for each in fields(_Daemons)}
    daemons = {name: encode(sorted(value) if isinstance(value, set) else value) for name, value in values.items()}
    files = {node: own._asdict() for node, own in _without_secrets(case.files).items()}
    unconfigured = {node: each._asdict() for node, each in case.unconfigured.items()}
    present = {name: value for name, value in daemons.items() if value is not None}
    return json.dumps(present | {"files": files, "unconfigured": unconfigured})


def restored(case: Case, text: str) -> Case:
    """Add the content of FILE to one node's observations. Raises ValueError, KeyError, TypeError, AttributeError."""
    data = json.loads(text)
    daemons = decode(_Daemons, data)
    return replace(
        replace(case, **vars(daemons)),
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


def _without_secrets(files: Mapping[int, Files]) -> dict[int, Files]:
    numbers: dict[str, dict[str, int]] = defaultdict(dict)

    def numbered(kind: str, secret: str) -> str:
        return f"(redacted {numbers[kind].setdefault(secret, len(numbers[kind]) + 1)})"

    def setting(name: str, value: str) -> tuple[str, str]:
        if not re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*", name):  # A missing colon can make a value part of the name.
            return numbered("names", name), numbered(name, value)
        return name, value if privacy.map_value(name, value) == value else numbered(name, value)

    return {
        node: own._replace(
            settings=own.settings and dict(setting(*each) for each in own.settings.items()),
            key_digest=own.key_digest and numbered("key files", own.key_digest),
        )
        for node, own in sorted(files.items())
    }
