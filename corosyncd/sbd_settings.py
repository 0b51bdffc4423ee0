"""Reads sbd's configuration file. Source: sbd(8) and sbd-inquisitor.c."""

from __future__ import annotations

import getopt
import os
import re
from pathlib import Path
from typing import Final, NamedTuple

FILES: Final = (Path("/etc/default/sbd"), Path("/etc/sysconfig/sbd"), Path("/etc/conf.d/sbd"))
_OPTIONS: Final = "czC:DPRTWZhvw:d:n:p:1:2:3:4:5:t:I:F:S:s:r:"


class SbdSettings(NamedTuple):
    """The file's variables, the options in SBD_OPTS, and the disks that either names."""

    variables: dict[str, str]
    options: dict[str, str]
    disks: list[str]


def find_file() -> Path | None:
    """Return this host's file, whose place depends on the distribution."""
    return next(filter(os.path.exists, FILES), None)


def names_a_disk() -> bool:
    """Return whether this host's file is known to name a disk."""
    settings = read_settings(find_file())
    return bool(settings and settings.disks)


def read_settings(file: Path | None) -> SbdSettings | None:
    """Return the settings, which are empty if there is no file; None if it cannot be read or parsed."""
    try:
        text = file.read_text(errors="replace") if file else ""
        assignments = re.findall(r"^[ \t]*(SBD_\w+)[ \t]*=(.*)", text.replace("\\\n", ""), re.MULTILINE)
        variables = {name: value.strip().strip("\"'").strip() for name, value in assignments}
        options, _ = getopt.gnu_getopt(variables.get("SBD_OPTS", "").split(), _OPTIONS)
    except (OSError, getopt.GetoptError):
        return None
    disks = [value for name, value in options if name == "-d"] or variables.get("SBD_DEVICE", "").replace(";", " ").split()
    return SbdSettings(variables, dict(options), disks)
