"""The files that the resources' parameters name, and Pacemaker's key: what a host has of them, and how the hosts differ."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from corosyncctl.pacemaker import host_files
from corosyncctl.pacemaker.software import Host

DIGEST_BYTES: Final = 16 << 20
"""Larger files are only looked for."""
_RUNTIME_PARAMETER: Final = re.compile(r"(?i)pid|log|sock|lock|state|lease|tmp|cache|output")
_RUNTIME_PATH: Final = re.compile(r"/(dev|proc|sys|run|tmp|var/(run|log|lock|tmp|cache|spool))/|.*\.(pid|log|sock|lock)$")
"""A service creates such files when it starts, so only the active host has them."""


@dataclass(frozen=True)
class NamedFile:
    """A file on one host."""

    resource: str
    path: str
    digest: str | None = None
    """None if it is missing, and "" if it was not read."""


@dataclass(frozen=True)
class HostFiles:
    """What one host has. It travels in the agent's replies, so a new field needs a default."""

    node: str = ""
    """The host's name in Pacemaker; empty if it does not run it."""
    files: Sequence[NamedFile] = field(default_factory=list)
    key: str | None = None
    """The digest of Pacemaker's key, or "" if the file is missing; None if no resource needs it."""


class Comparison(NamedTuple):
    """How the hosts differ."""

    missing: Mapping[str, Mapping[str, str]]
    """The faults, by host and resource."""
    different: Sequence[str]
    """The paths of the files whose content differs."""
    has_one_key: bool


def read(host: Host, salt: bytes) -> HostFiles:
    """Return this host's files. The salt keeps a digest from being compared with anything outside this run."""
    key = None
    if host.state.has("nodes/node[@type='remote']"):  # Guests and bundles are remote nodes too.
        key = _digest(str(next(host_files.relocated_keys(), host_files.KEY_FILE)), salt) or ""
    return HostFiles(host.name, [NamedFile(resource, path, _digest(path, salt)) for resource, path in _named(host)], key)


def _named(host: Host) -> Iterator[tuple[str, str]]:
    """A resource in a bundle has the container's files."""
    for resource in (role.resource for role in host.state.roles if not role.promoted):
        if resource in host.state.primitives and not host.state.is_in_bundle(resource):
            for name, path in host.state.parameters(resource).items():
                is_runtime = _RUNTIME_PARAMETER.search(name) or _RUNTIME_PATH.match(path)
                if re.fullmatch(r"/\S+", path) and not is_runtime and not host.is_on_storage(path) and not os.path.isdir(path):
                    yield resource, path


def _digest(path: str, salt: bytes) -> str | None:
    with suppress(OSError):
        if os.path.isfile(path) and os.path.getsize(path) <= DIGEST_BYTES:
            with open(path, "rb") as file:
                return hashlib.file_digest(file, lambda: hashlib.sha256(salt)).hexdigest()
    return "" if os.path.exists(path) else None


def compare(hosts: Collection[HostFiles], needed: Mapping[str, Collection[str]]) -> Comparison:
    """Compare the hosts' files. One counts as missing if another host has it, and this one is among those that ``needed`` it."""
    digests: dict[str, set[str]] = {}
    for file in (file for host in hosts for file in host.files if file.digest is not None):
        digests.setdefault(file.path, set()).update(filter(None, [file.digest]))
    missing = {
        host.node: {
            file.resource: f"{file.path} is missing"
            for file in host.files
            if file.digest is None and file.path in digests and host.node in needed.get(file.resource, ())
        }
        for host in hosts
    }
    keys = {host.key for host in hosts if host.key is not None}
    return Comparison(missing, [path for path, found in digests.items() if len(found) > 1], len(keys) < 2)
