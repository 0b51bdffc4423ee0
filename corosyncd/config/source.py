"""Locates the configuration file, detects its format and parses it."""

from __future__ import annotations

import os
import re
from typing import Final

from corosyncd.config import conf_file, typos
from corosyncd.config.packaged_example import is_packaged_example
from corosyncd.config.problems import Place, Problems
from corosyncd.config.tree import Mapping

DEFAULT_FILES: Final = ("/etc/corosync/corosync.yaml", "/etc/corosync/corosync.conf")
"""The default files, in order of preference."""
FILE_VARIABLE: Final = "COROSYNC_MAIN_CONFIG_FILE"
"""The environment variable that selects the configuration file. crmsh uses the same variable."""
MAXIMUM_FILE_SIZE = 4 << 20
"""The maximum file size in bytes. A file with 384 nodes and every key is under 200 KiB."""

_SECTION = re.compile(rb"(?:^|\r)[ \t]*[A-Za-z0-9._/-]+[ \t]*\{[ \t]*(?:\r|$)", re.MULTILINE)
"""Matches a line that opens a corosync.conf section, which does not occur in YAML."""


def specified(path: str = "") -> str:
    """Return the file that the caller has named, as ``path`` or in the environment; "" if there is none."""
    return path or os.environ.get(FILE_VARIABLE, "")


def choose(path: str = "") -> tuple[str, str]:
    """Return the file to read, and a second file that must be equivalent to it ("" if there is none).

    The second file is never a distribution's unedited example.
    """
    first, second = candidates(path)
    return first, "" if second and is_packaged_example(second) else second


def candidates(path: str = "") -> tuple[str, str]:
    """Return the file to read, and the other default file if both exist ("" otherwise).

    The order of precedence is ``path``, the environment, and the first of DEFAULT_FILES that exists.
    """
    named = specified(path)
    if named:
        return named, ""
    existing = [file for file in DEFAULT_FILES if os.path.lexists(file)]
    return (existing or DEFAULT_FILES)[0], existing[1] if len(existing) > 1 else ""


def read(path: str, problems: Problems) -> Mapping:
    """Parse a file into a tree, reporting errors to ``problems``. An unreadable file gives an empty mapping."""
    nothing = Mapping([], Place(path))
    try:
        with open(path, "rb") as file:
            data = file.read(MAXIMUM_FILE_SIZE + 1)
    except OSError as error:
        message = f"cannot read the file: {error.strerror}"
        if path in DEFAULT_FILES and isinstance(error, FileNotFoundError):
            message = "there is no configuration; create one with 'corosyncctl config new', or specify another file with -c"
        problems.error(Place(path), "", message)
        return nothing
    if len(data) > MAXIMUM_FILE_SIZE:
        problems.error(Place(path), "", f"the file is larger than {MAXIMUM_FILE_SIZE} bytes; is it a configuration?")
        return nothing
    for place, character in typos.invisible_characters(path, data):
        if (path, place.line) not in problems.invisible:
            problems.invisible[path, place.line] = character
            problems.warning(place, "", f"the line contains the invisible character {character}; retype it")
    return parse(path, data, problems)


def parse(path: str, data: bytes, problems: Problems, *, is_conf: bool | None = None) -> Mapping:
    """Parse the content of a file. Without ``is_conf``, its format is detected."""
    if is_corosync_conf(path, data) if is_conf is None else is_conf:
        problems.corosync_confs.add(path)
        return conf_file.parse(path, data, problems)
    from corosyncd.config import yaml_file  # Imported lazily: PyYAML is slow to load, and corosync.conf does not need it.

    return yaml_file.parse(path, data, problems)


def is_corosync_conf(path: str, data: bytes = b"") -> bool:
    """Return whether a file is in corosync.conf format, judging by its suffix or, failing that, by its content."""
    suffix = os.path.splitext(path)[1]
    return suffix == ".conf" or (suffix not in (".yaml", ".yml") and _SECTION.search(data) is not None)
