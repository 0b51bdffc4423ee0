"""A configuration file as a tree of untyped scalars that know their line and column; both formats become one."""

from __future__ import annotations

from dataclasses import dataclass, field

from corosyncd.config.problems import Place

MAXIMUM_ENTRIES = 25_000
"""Values and sections in one file; 384 nodes with every key need fewer than 5,000."""
TOO_MANY_ENTRIES = f"the file has more than {MAXIMUM_ENTRIES} entries; is it a configuration?"

Span = tuple[int, int]
"""The offsets of a node's first character and of the one after its last, in the decoded file."""
NOWHERE: Span = (0, 0)
"""The span of a node that has no text of its own."""


@dataclass(frozen=True, slots=True)
class Scalar:
    """One word or number as written; ``plain`` is False where it was quoted, and for everything in a corosync.conf."""

    text: str
    place: Place
    plain: bool = True
    span: Span = field(default=NOWHERE, compare=False)


@dataclass(frozen=True, slots=True)
class Mapping:
    """Keys and what stands under them, in file order; no key twice."""

    entries: list[tuple[Scalar, Node]]
    place: Place
    span: Span = field(default=NOWHERE, compare=False)
    flow: bool = False
    """Whether it is written in YAML's braces."""


@dataclass(frozen=True, slots=True)
class Sequence:
    """A list; in a corosync.conf, a key or section that is given more than once."""

    items: list[Node]
    place: Place
    span: Span = field(default=NOWHERE, compare=False)
    flow: bool = False
    """Whether it is written in YAML's brackets."""


Node = Scalar | Mapping | Sequence


def find(node: Node, *path: str) -> Node | None:
    """The first node at a path of keys, also in sections that are given more than once."""
    if not path:
        return node
    if isinstance(node, Sequence):
        found = [find(item, *path) for item in node.items]
    elif isinstance(node, Mapping):
        found = [find(value, *path[1:]) for key, value in node.entries if key.text == path[0]]
    else:
        return None
    return next(filter(None, found), None)
