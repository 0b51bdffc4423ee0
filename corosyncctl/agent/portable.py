"""Copies this corosyncctl to other hosts, so that their agent does not depend on what is installed there.

A restart replaces the installed software: before a migration and after a rollback a host has no corosyncctl, and before an
upgrade it has an older one. The copy is pure Python, and stays in /run until the host reboots.
``make deb`` puts the same copy into a zip file, with which a migration begins.
"""

from __future__ import annotations

import hashlib
import io
import os
import sys
import tarfile
from collections.abc import Collection, Iterator
from functools import cache
from importlib.resources import files
from importlib.resources.abc import Traversable
from typing import Final
from zipimport import zipimporter

from corosyncctl.agent.protocol import HostFailure
from corosyncctl.ssh import Ssh, TargetHost
from corosyncd.config.load import THIS_HOST, HostFacts

FOLDER: Final = "/run/corosyncctl"
LATEST: Final = f"{FOLDER}/latest"
"""A link to the most recent copy, which Python can run as ``corosyncctl``."""
SECONDS: Final = 120.0
_PACKAGES: Final = (
    *("corosyncctl", "corosyncd", "coroipc", "libcfg", "libcmap", "libcpg", "libquorum", "libvotequorum"),
    *("rich", "yaml"),
)
_MAIN: Final = b"import sys\n\nfrom corosyncctl.__main__ import main\n\nsys.exit(main())\n"
_PYTHONS: Final = ("/usr/bin/python3", *(f"python3.{minor}" for minor in range(15, 10, -1)), "python3")
"""The system's interpreter comes first, because an upgrade may replace a virtual environment."""
_SCRIPT: Final = "; ".join(
    (
        'set -e; folder=$1 name=$2; shift 2; umask 077; mkdir -p "$folder"; cd "$folder"',
        "test -d $name || { new=$(mktemp -d new.XXXXXX); tar -xzmf - -C $new; mv -T $new $name || rm -r $new; }",
        "ln -sfn $name latest",
        'for python; do "$python" -c "import sys; sys.exit(sys.version_info < (3, 11))" 2>/dev/null '
        '&& command -v "$python" && exit; done',
        'echo "Python 3.11 or later is not installed there; install it" >&2; exit 1',
    )
)


def is_copy() -> bool:
    """Return whether this process runs from a copy, and not from an installation."""
    return __file__.startswith(f"{FOLDER}/") or isinstance(__spec__.loader, zipimporter)


def host_facts() -> HostFacts:
    """Return how to validate a file. A copy does not run in the daemon's Python, so its libraries prove nothing."""
    return HostFacts(check_libraries=lambda _document: None) if is_copy() else THIS_HOST


def deploy(ssh: Ssh, hosts: Collection[TargetHost]) -> dict[TargetHost, list[str] | HostFailure]:
    """Put the copy on these hosts. Return the command that runs it on each."""
    name, archive = _archive()
    words = ["sh", "-c", _SCRIPT, "sh", FOLDER, name, *_PYTHONS, os.path.realpath(sys.executable)]
    return {
        host: HostFailure(reply.error, reply.unreachable) if reply.error else [reply.output.strip(), "-I", f"{FOLDER}/{name}"]
        for host, reply in ssh.run(dict.fromkeys(hosts, words), archive, SECONDS).items()
    }


def sources() -> dict[str, bytes]:
    """Return the files of a copy by their paths. Python can run them from a directory or a zip file."""
    return {"__main__.py": _MAIN} | {path: data for name in _PACKAGES for path, data in _modules(files(name), name)}


def _modules(folder: Traversable, path: str) -> Iterator[tuple[str, bytes]]:
    for entry in sorted(folder.iterdir(), key=lambda entry: entry.name):
        if entry.name.endswith(".py"):
            yield f"{path}/{entry.name}", entry.read_bytes()
        elif entry.is_dir():
            yield from _modules(entry, f"{path}/{entry.name}")


@cache
def _archive() -> tuple[str, bytes]:
    """Return a name that identifies the sources, and the sources as a compressed tar file."""
    digest, output = hashlib.sha256(), io.BytesIO()
    with tarfile.open(fileobj=output, mode="w:gz", compresslevel=3) as archive:
        for name, data in sources().items():
            digest.update(f"{name} {len(data)} ".encode() + data)
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return digest.hexdigest()[:16], output.getvalue()
