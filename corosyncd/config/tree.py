"""The parse tree common to both file formats. Its scalars are untyped, and every node records its position."""

from __future__ import annotations

from dataclasses import dataclass, field

from corosyncd.config.problems import Place

MAXIMUM_ENTRIES = 25_000
"""The limit on values and sections per file. 384 nodes with every key need fewer than 5,000."""
TOO_MANY_ENTRIES = f"the file has more than {MAXIMUM_ENTRIES} entries; is it a configuration?"

Span = tuple[int, int]
"""A node's start and exclusive end, as character offsets in the decoded file."""
NOWHERE: Span = (0, 0)
"""The span of a node that has no text of its own."""


@dataclass(frozen=True, slots=True)
class Scalar:
    """A value as written. ``plain`` is True only for unquoted YAML scalars."""

    text: str
    place: Place
    plain: bool = True
    span: Span = field(default=NOWHERE, compare=False)


@dataclass(frozen=True, slots=True)
class Mapping:
    """A section's entries in file order, with unique keys."""

    entries: list[tuple[Scalar, Node]]
    place: Place
    span: Span = field(default=NOWHERE, compare=False)
    flow: bool = False
    """Whether it uses YAML's flow style (braces)."""


@dataclass(frozen=True, slots=True)
class Sequence:
    """A list. In a corosync.conf, it represents a repeated key or section."""

    items: list[Node]
    place: Place
    span: Span = field(default=NOWHERE, compare=False)
    flow: bool = False
    """Whether it uses YAML's flow style (brackets)."""


Node = Scalar | Mapping | Sequence


def find(node: Node, *path: str) -> Node | None:
    """Return the first node at a path of keys, searching every occurrence of a repeated section."""
    if not path:
        return node
    if isinstance(node, Sequence):
        found = [find(item, *path) for item in node.items]
    elif isinstance(node, Mapping):
        found = [find(value, *path[1:]) for key, value in node.entries if key.text == path[0]]
    else:
        return None
    return next(filter(None, found), None)
