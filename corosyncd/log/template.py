"""Message templates: ``str.format`` strings with conditional parts."""

from __future__ import annotations

from string import Formatter
from typing import Any, Final, NamedTuple

from corosyncd.log.event import Fields


class If(NamedTuple):
    """A part of a message that depends on whether ``field`` is present and true."""

    field: str
    then: str
    otherwise: str = ""


Template = str | tuple[str | If, ...]
Templates = dict[str, Template]
"""Event name to template."""


class _ListFormatter(Formatter):
    """Adds two formats for lists of node ids: ``spaced`` (``1 2``, as upstream prints them) and ``nodes`` (``nodes 1, 2``)."""

    def format_field(self, value: Any, format_spec: str) -> str:
        if format_spec == "spaced":
            return " ".join(map(str, value))
        if format_spec == "nodes":
            return f"node{'s' if len(value) > 1 else ''} {', '.join(map(str, value))}"
        return format(value, format_spec)


_FORMATTER: Final = _ListFormatter()


def fill(template: Template, fields: Fields) -> str:
    """Return the message. Raises KeyError, TypeError or ValueError if the fields do not fit the template."""
    if not isinstance(template, str):
        template = "".join(part if isinstance(part, str) else _branch(part, fields) for part in template)
    return _FORMATTER.vformat(template, (), fields)


def _branch(part: If, fields: Fields) -> str:
    return part.then if fields.get(part.field) else part.otherwise
