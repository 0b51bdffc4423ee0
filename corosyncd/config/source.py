"""Which file holds the configuration, in which of the two formats, and its tree."""

from __future__ import annotations

import os
import re
from typing import Final

from corosyncd.config import conf_file, typos
from corosyncd.config.problems import Place, Problems
from corosyncd.config.tree import Mapping

DEFAULT_FILES: Final = ("/etc/corosync/corosync.yaml", "/etc/corosync/corosync.conf")
"""In the order of preference."""
FILE_VARIABLE: Final = "COROSYNC_MAIN_CONFIG_FILE"
"""crmsh, too, takes its file from this variable."""
MAXIMUM_FILE_SIZE = 4 << 20
"""Bytes; 384 nodes with every key take less than 200 KiB."""

_SECTION = re.compile(rb"^[ \t]*[A-Za-z0-9._/-]+[ \t]*\{[ \t\r]*$", re.MULTILINE)
"""A line that opens a section of corosync.conf, and that no YAML file has."""


def choose(path: str = "") -> tuple[str, str]:
    """The file to read, and another one that must say the same, "" where there is none.

    ``path`` decides, else the environment, else what exists of DEFAULT_FILES.
    """
    named = path or os.environ.get(FILE_VARIABLE, "")
    if named:
        return named, ""
    existing = [file for file in DEFAULT_FILES if os.path.lexists(file)]
    return (existing or DEFAULT_FILES)[0], existing[1] if len(existing) > 1 else ""


def read(path: str, problems: Problems) -> Mapping:
    """The tree of a file. What is wrong goes to ``problems``, and an empty mapping stands for a file that cannot be read."""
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
    if is_corosync_conf(path, data):
        problems.corosync_confs.add(path)
        return conf_file.parse(path, data, problems)
    from corosyncd.config import yaml_file  # a host with a corosync.conf spares the time of loading it

    return yaml_file.parse(path, data, problems)


def is_corosync_conf(path: str, data: bytes = b"") -> bool:
    """Whether a file has the format of corosync.conf: by its name, where that says nothing by its content."""
    suffix = os.path.splitext(path)[1]
    return suffix == ".conf" or (suffix not in (".yaml", ".yml") and _SECTION.search(data) is not None)
