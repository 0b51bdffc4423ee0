"""Helpers for the configuration tests: sample files and a fake host."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from corosyncd.config.load import HostFacts, load
from corosyncd.config.problems import LoadedConfiguration


@dataclass
class FakeResolver:
    """A resolver backed by tables that the test supplies. Numeric addresses resolve to themselves."""

    names: dict[str, list[str]] = field(default_factory=dict)
    reverses: dict[str, str] = field(default_factory=dict)
    ip_version: str = ""
    asked: list[str] = field(default_factory=list)

    def prepare(self, names: Iterable[str]) -> None:
        """Do nothing; lookups are instantaneous."""

    def addresses(self, name: str) -> list[str]:
        self.asked.append(name)
        numeric = name[:1].isdigit() or (":" in name and not name.endswith("%wan9"))
        return self.names.get(name, [name] if numeric else [])

    def reverse(self, address: str) -> str | None:
        self.asked.append(address)
        return self.reverses.get(address)

    def lookup(self, name: str) -> str | None:
        found = self.addresses(name)
        return found[0] if found else None


QUORUM = "quorum: {provider: corosync_votequorum}\n"
_BEGIN = """\
totem:
  version: 2
  transport: udpu
nodelist:
  node:
    - {ring0_addr: 10.84.0.1, name: node1, nodeid: 1}
    - {ring0_addr: 10.84.0.2, name: node2, nodeid: 2}
"""
MINIMAL = _BEGIN + QUORUM


def load_text(
    directory: Path,
    text: str,
    *,
    strict: bool = False,
    hint: str = "",
    host_name: str = "node1",
    addresses: tuple[str, ...] = (),
    resolver: FakeResolver | None = None,
    elsewhere: tuple[str, ...] = (),
    name: str = "corosync.yaml",
    starting: bool = False,
) -> LoadedConfiguration:
    """Write ``text`` to a file and load it, on a fake host whose only user is haclient (uid 90, gid 91)."""
    path = directory / name
    path.write_text(text, errors="surrogateescape")
    known = resolver or FakeResolver()

    def make_resolver(ip_version: str) -> FakeResolver:
        known.ip_version = ip_version
        return known

    host = HostFacts(
        name=lambda: host_name,
        addresses=lambda: list(addresses),
        is_elsewhere=lambda address: address in elsewhere,
        resolver=make_resolver,
        user_id={"haclient": 90}.__getitem__,
        group_id={"haclient": 91}.__getitem__,
        state_directory=lambda: str(directory),
    )
    return load(str(path), strict=strict, hint=hint, host=host, starting=starting)


def errors(loaded: LoadedConfiguration) -> list[str]:
    """Return the errors as ``line:column: key: message``, without the file name."""
    return [":".join(str(problem).split(":")[1:]) if problem.line else str(problem) for problem in loaded.errors]


def warnings(loaded: LoadedConfiguration) -> list[str]:
    """Return the warnings in the same format as ``errors``."""
    return [":".join(str(problem).split(":")[1:]) if problem.line else str(problem) for problem in loaded.warnings]


def with_section(section: str) -> str:
    """Return the minimal valid file plus one section, which starts on line 8."""
    return _BEGIN + section + ("" if section.startswith("quorum") else QUORUM)


def with_totem(line: str) -> str:
    """Return the minimal valid file plus one totem key, at line 4, column 3."""
    return MINIMAL.replace("  transport: udpu\n", f"  transport: udpu\n  {line}\n")
