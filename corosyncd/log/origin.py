"""Finds the source location of an event, for ``logging.fileline`` and ``logging.function_name``."""

from __future__ import annotations

import ast
import os
import sys
from functools import cache
from pathlib import Path
from types import FrameType
from typing import Final

from corosyncd.log.catalog import CATALOG
from corosyncd.log.event import Where
from corosyncd.log.levels import WORDS

_METHODS: Final = frozenset({"log", *WORDS})
_WRAPPERS: Final = frozenset(
    {
        "structlog._base",
        "corosyncd.log.api",
        "corosyncd.log.processors",
        "corosyncd.engines.calls",
        "corosyncd.engines.loadable_host",
        "corosyncd.engines.testing",
    }
)


def caller(event: str) -> Where | None:
    """Return the location that is logging ``event``, or None if that is compiled code, which has no stack frame."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and frame.f_globals.get("__name__") in _WRAPPERS:
        frame = frame.f_back
    if frame is None or (event in CATALOG and event not in frame.f_code.co_consts):
        return None
    return Where(os.path.basename(frame.f_code.co_filename), frame.f_code.co_name, frame.f_lineno)


@cache
def compiled_call_sites(package: Path = Path(__file__).parents[1]) -> dict[str, Where]:
    """Return the locations at which compiled modules log each event, by parsing the sources installed with them.

    This is slow, so call it only in the log process.
    """
    sites = {}
    for extension in sorted(package.rglob("*.so")):
        source = extension.with_name(f"{extension.name.partition('.')[0]}.py")
        try:
            tree = ast.parse(source.read_bytes())
        except (OSError, SyntaxError):
            continue  # A package upgrade may be replacing the file.
        for function in (node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)):
            for node in ast.walk(function):
                match node:
                    case ast.Call(ast.Attribute(attr=method), [*_, ast.Constant(str(event))]) if event and method in _METHODS:
                        sites[event] = Where(source.name, function.name, node.lineno)
    return sites
