"""Helpers of the configuration's tests: files, and a host of which everything is known."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from corosyncd.config.load import HostFacts, load
from corosyncd.config.problems import Outcome


@dataclass
class FakeResolver:
    """Names and addresses as the test says; numeric addresses resolve to themselves."""

    names: dict[str, list[str]] = field(default_factory=dict)
    reverses: dict[str, str] = field(default_factory=dict)
    ip_version: str = ""
    asked: list[str] = field(default_factory=list)

    def prepare(self, names: Iterable[str]) -> None:
        """Nothing takes time here."""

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
) -> Outcome:
    """Load a file with this text on a host that has the users haclient (90, group 91) and nobody else."""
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


def errors(loaded: Outcome) -> list[str]:
    """Errors as ``line:column: key: message`` without the file."""
    return [":".join(str(problem).split(":")[1:]) if problem.line else str(problem) for problem in loaded.errors]


def warnings(loaded: Outcome) -> list[str]:
    """Warnings in the same form."""
    return [":".join(str(problem).split(":")[1:]) if problem.line else str(problem) for problem in loaded.warnings]


def with_section(section: str) -> str:
    """The smallest good file and one more section, which begins in line 8."""
    return _BEGIN + section + ("" if section.startswith("quorum") else QUORUM)


def with_totem(line: str) -> str:
    """The smallest good file with one more key of totem; it stands in line 4, column 3."""
    return MINIMAL.replace("  transport: udpu\n", f"  transport: udpu\n  {line}\n")
