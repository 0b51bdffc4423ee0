"""Parser and writer for the YAML format.

Every scalar is parsed as text, and the schema decides its type: ``no`` does not become a boolean as in YAML 1.1, and ``010``
stays ``010``. Aliases, tags and multiple documents are rejected, so the result is always a tree of bounded size.
"""

from __future__ import annotations

import re
from collections.abc import Container
from typing import Any

import yaml

from corosyncd.config.problems import Place, Problems
from corosyncd.config.tree import MAXIMUM_ENTRIES, TOO_MANY_ENTRIES, Mapping, Node, Scalar, Sequence, Span

MAXIMUM_DEPTH = 16
MAXIMUM_SIZE = 512 << 10
"""The size limit in bytes. The ring waits while a reload parses the file, which takes about a second at worst."""
_BLANKS = re.compile(r"[ \t]*")

# The opening and closing lines of a corosync.conf section. A file that is invalid YAML and has both is probably a corosync.conf.
_SECTION_OPEN = re.compile(r"^[ \t]*[A-Za-z0-9._/-]+[ \t:]*\{[ \t]*\r?$", re.MULTILINE)
_SECTION_CLOSE = re.compile(r"^[ \t]*\}[ \t]*\r?$", re.MULTILINE)


class _Refused(Exception):
    """The document cannot be converted to a tree."""

    def __init__(self, place: Place, message: str) -> None:
        super().__init__(message)
        self.place = place
        self.message = message


class _Loader(yaml.BaseLoader):
    """Accepts tabs where YAML allows them, which is everywhere except in indentation. PyYAML's scanner knows only spaces."""

    def scan_to_next_token(self) -> None:
        scanner: Any = super()
        scanner.scan_to_next_token()
        while self.buffer[self.pointer] == "\t":
            mark = scanner.get_mark()
            indentation = not self.flow_level and not self.buffer[self.pointer - self.column : self.pointer].strip()
            self._skip_blanks()
            if indentation and self.buffer[self.pointer] not in "#\r\n\0":
                raise yaml.MarkedYAMLError(problem="a tab cannot indent a line, only spaces can", problem_mark=mark)
            scanner.scan_to_next_token()

    def scan_plain_spaces(self, indent: int, start_mark: Any) -> Any:
        scanner: Any = super()
        blanks = self._skip_blanks()
        folded = scanner.scan_plain_spaces(indent, start_mark)
        return [blanks] if blanks and folded == [] else folded

    def _skip_blanks(self) -> str:
        scanner: Any = super()
        match = _BLANKS.match(self.buffer, self.pointer)
        assert match is not None
        scanner.forward(len(match[0]))
        return match[0]


def parse(path: str, data: bytes, problems: Problems) -> Mapping:
    """Parse a file's contents into a tree, reporting errors to ``problems``. Invalid YAML gives an empty mapping."""
    problems.add_source(data)
    try:
        if len(data) > MAXIMUM_SIZE:
            raise _Refused(Place(path), f"the file is larger than {MAXIMUM_SIZE >> 10} KiB; shorten its comments")
        root = _Builder(path, data.decode("utf-8"), problems).document()
        if isinstance(root, Scalar) and root.plain and not root.text:
            return Mapping([], root.place)
        if isinstance(root, Mapping):
            return root
        raise _Refused(root.place, "sections are expected at the top of the file, such as 'totem:'")
    except UnicodeDecodeError as error:
        before = data[: error.start]
        column = error.start - before.rfind(b"\n")
        refused = _Refused(Place(path, before.count(b"\n") + 1, column), "the file is not UTF-8 text; save it as UTF-8")
    except _Refused as error:
        refused = error
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        place = Place(path, mark.line + 1, mark.column + 1) if mark else Place(path)
        context = f" {error.context}" if error.context else ""
        refused = _Refused(place, f"invalid YAML: {error.problem}{context}; correct the line or the one before it")
    except yaml.YAMLError as error:
        refused = _Refused(Place(path), f"invalid YAML: {' '.join(str(error).split())}")
    text = data.decode("utf-8", "replace")
    opening = _SECTION_OPEN.search(text)
    if opening and _SECTION_CLOSE.search(text):
        refused = _Refused(
            Place(path, text.count("\n", 0, opening.start()) + 1, 1),
            f"{path} is written in the format of corosync.conf; YAML is expected here: a section is 'totem:' with its keys"
            " indented below it, without braces",
        )
    problems.error(refused.place, "", refused.message)
    return Mapping([], Place(path))


class _Builder:
    """Turns parser events into nodes."""

    def __init__(self, path: str, text: str, problems: Problems) -> None:
        self._path = path
        self._problems = problems
        self._entries = 0
        self._events = yaml.parse(text, Loader=_Loader)
        self._text = text

    def document(self) -> Node:
        """Return the root of the stream's only document. An empty stream gives an empty scalar."""
        next(self._events)  # Skip the stream start event.
        if isinstance(next(self._events), yaml.StreamEndEvent):
            return Scalar("", Place(self._path, 1, 1))
        root = self._node(next(self._events), 0)
        next(self._events)  # Skip the document end event.
        event = next(self._events)
        if not isinstance(event, yaml.StreamEndEvent):
            raise _Refused(self._place(event), "a second YAML document begins here; keep everything in one, without '---'")
        return root

    def _place(self, event: Any) -> Place:
        return Place(self._path, event.start_mark.line + 1, event.start_mark.column + 1)

    def _span(self, event: Any) -> Span:
        """Return an event's span, excluding the line breaks that end a block scalar."""
        start, end = event.start_mark.index, event.end_mark.index
        return start, start + len(self._text[start:end].rstrip(" \t\r\n"))

    def _collection_span(self, opening: Any, closing: Any, last: Node | None) -> Span:
        """Return a collection's span. A block ends at its last value, because its closing event comes after any comments."""
        return self._span(opening)[0], self._span(closing)[1] if opening.flow_style or last is None else last.span[1]

    def _node(self, event: Any, depth: int) -> Node:
        place = self._place(event)
        if isinstance(event, yaml.AliasEvent):
            raise _Refused(place, f"aliases (*{event.anchor}) are not supported; write the value out")
        if event.tag not in (None, "!"):
            raise _Refused(place, f"tags ({event.tag}) are not supported; remove the tag")
        if isinstance(event, yaml.ScalarEvent):
            return Scalar(event.value, place, not event.style, self._span(event))
        if depth == MAXIMUM_DEPTH:
            raise _Refused(place, f"sections are nested deeper than {MAXIMUM_DEPTH} levels")
        if isinstance(event, yaml.SequenceStartEvent):
            return self._sequence(event, depth + 1)
        return self._mapping(event, depth + 1)

    def _count_entry(self) -> None:
        self._entries += 1
        if self._entries > MAXIMUM_ENTRIES:
            raise _Refused(Place(self._path), TOO_MANY_ENTRIES)

    def _sequence(self, opening: Any, depth: int) -> Sequence:
        items = []
        while not isinstance(event := next(self._events), yaml.SequenceEndEvent):
            self._count_entry()
            items.append(self._node(event, depth))
        span = self._collection_span(opening, event, items[-1] if items else None)
        return Sequence(items, self._place(opening), span, bool(opening.flow_style))

    def _mapping(self, opening: Any, depth: int) -> Mapping:
        entries: dict[str, tuple[Scalar, Node]] = {}
        node = None
        while not isinstance(event := next(self._events), yaml.MappingEndEvent):
            self._count_entry()
            key = self._node(event, depth)
            node = self._node(next(self._events), depth)
            if not isinstance(key, Scalar):
                raise _Refused(key.place, "a key must be a single word")
            if key.text in entries:
                first = entries[key.text][0].place.line
                self._problems.error(
                    key.place,
                    key.text,
                    f"duplicate key (first on line {first}); remove one, or write a list under one",
                    found=key.text,
                )
                continue
            entries[key.text] = (key, node)
        return Mapping(
            list(entries.values()), self._place(opening), self._collection_span(opening, event, node), bool(opening.flow_style)
        )


class _Dumper(yaml.SafeDumper):
    """Quotes strings only where the syntax requires it, since the parser reads every scalar as a string."""

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> Any:
        """Indent list items under their key."""
        return super().increase_indent(flow, False)

    def represent_text(self, text: str) -> yaml.ScalarNode:
        """Quote true and false, which would otherwise be read as flags."""
        quoted = text.lower() in ("true", "false")
        return self.represent_scalar("tag:yaml.org,2002:str", text, style="'" if quoted else None)


_Dumper.yaml_implicit_resolvers = {}
_Dumper.add_representer(str, _Dumper.represent_text)


def write(tree: Mapping, lists: Container[str]) -> str:
    """Format a tree as YAML. Sections whose paths are in ``lists`` are written as lists, even with a single entry."""
    sections = [{name: section} for name, section in _section(tree, "", lists).items()]
    return "\n".join(yaml.dump(each, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=1 << 30) for each in sections)


def _plain(node: Node, path: str, lists: Container[str]) -> Any:
    """Convert a tree to plain Python objects for the dumper."""
    if isinstance(node, Scalar):
        return node.text
    if isinstance(node, Sequence):
        return [_plain(item, "", lists) if not isinstance(item, Mapping) else _section(item, path, lists) for item in node.items]
    section = _section(node, path, lists)
    return [section] if path in lists else section


def _section(node: Mapping, path: str, lists: Container[str]) -> dict[str, Any]:
    return {key.text: _plain(value, f"{path}.{key.text}" if path else key.text, lists) for key, value in node.entries}
