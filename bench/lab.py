"""The lab of every benchmark, which reports the settings in which its nodes differ from the defaults."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, Final

from corosyncd.config import schema
from corosynclab import Lab, Node

_IDENTITY: Final = frozenset(
    {"version", "cluster_name", "keyfile", "linknumber", "mcastport", "provider", "instance", "local_node"}
    | {"run_dir", "state_dir", "log_dir", "logfile"}
)
"""The keys that say who and where a node is, rather than how it behaves."""


class BenchLab(Lab):
    """Prints each distinct set of departures once, on standard error."""

    def configure(self, node: Node, **changes: Mapping[str, Any] | list[Any]) -> None:
        super().configure(node, **changes)
        sections = self.configuration(node, **changes)
        del sections["nodelist"]
        _report(", ".join(sorted(set(departures(sections)))))


def departures(section: Mapping[str, Any], path: str = "") -> Iterator[str]:
    """Yield ``key: value`` for each setting that is not at a constant default."""
    declared = schema.SECTIONS[path].settings() if path in schema.SECTIONS else {}
    for name, value in section.items():
        key = f"{path}.{name}" if path else name
        for entry in value if isinstance(value, list) else [value]:
            if isinstance(entry, Mapping):
                yield from departures(entry, key)
            elif name in declared and name not in _IDENTITY and str(entry) != str(declared[name].default):
                yield f"{key}: {entry}"


@cache
def _report(settings: str) -> None:
    print(f"Settings that differ from the defaults: {settings or 'none'}", file=sys.stderr, flush=True)
