"""Finds out whether the init system restarts a failed daemon. Sources: systemd.unit(5), systemd.service(5), openrc-run(8)."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple

from corosyncctl.cluster.units import UNIT, of_daemon

UNIT_DIRECTORIES: Final = tuple(f"{prefix}/systemd/system" for prefix in ("etc", "run", "usr/local/lib", "usr/lib", "lib"))
"""The directories of unit files, in order of precedence."""
_OPENRC_FILES: Final = ("etc/conf.d/corosync", "etc/init.d/corosync")
_DISABLED: Final = {"Restart": "no", "RestartForceExitStatus": ""}
"""The settings that can restart a service, with their defaults."""


class RestartPolicy(NamedTuple):
    """A setting that restarts the daemon."""

    setting: str
    file: str
    """The file with the setting; empty if systemd has loaded the setting but no file still contains it."""


def find(root: Path = Path("/")) -> RestartPolicy | None:
    """Return the policy that is in effect, or that the next daemon-reload or boot will put into effect."""
    loaded = of_daemon(*_DISABLED, "LoadState", "NeedDaemonReload", "FragmentPath", "DropInPaths")
    current = loaded.get("LoadState") == "loaded" and loaded.get("NeedDaemonReload") == "no"
    files = [Path(name) for name in f"{loaded.get('FragmentPath', '')} {loaded.get('DropInPaths', '')}".split()]
    written = _in_unit_files(files if current else _unit_files(root))
    for name, disabled in _DISABLED.items():
        if loaded.get(name, disabled) != disabled:
            return written or RestartPolicy(f"{name}={loaded[name]}", "")
    return written or _in_openrc_files(root)


def has_service(root: Path = Path("/")) -> bool:
    """Return whether systemd or OpenRC has a service for the daemon, so that ``find`` had something to inspect."""
    return bool(_unit_files(root)) or (root / _OPENRC_FILES[1]).exists()


def _unit_files(root: Path) -> list[Path]:
    """Return the unit and its drop-ins, in the order in which systemd applies them."""
    directories = [root / name for name in UNIT_DIRECTORIES]
    drop_ins: dict[str, Path] = {}
    for folder in (f"{UNIT}.d", "service.d"):
        for directory in directories:
            for file in directory.glob(f"{folder}/*.conf"):
                drop_ins.setdefault(file.name, file)
    units = [directory / UNIT for directory in directories if (directory / UNIT).exists()]
    return [*units[:1], *(drop_ins[name] for name in sorted(drop_ins))]


def _in_unit_files(files: list[Path]) -> RestartPolicy | None:
    policies: dict[str, RestartPolicy | None] = {}
    for file in files:
        for line in _read(file).splitlines():
            name, _, value = (part.strip() for part in line.partition("="))
            if name in _DISABLED:
                policies[name] = None if value in ("", _DISABLED[name]) else RestartPolicy(f"{name}={value}", str(file))
    return next(filter(None, policies.values()), None)


def _in_openrc_files(root: Path) -> RestartPolicy | None:
    for name in _OPENRC_FILES:
        if found := re.search(r"""^\s*supervisor=["']?([\w-]+)""", _read(root / name), re.MULTILINE):
            return RestartPolicy(f"supervisor={found[1]}", str(root / name))
    return None


def _read(file: Path) -> str:
    try:
        return file.read_text(errors="replace")
    except OSError:
        return ""
