"""Turns an edit of a parsed configuration into text replacements that follow the file's style. ``editor`` verifies the result."""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from collections.abc import Mapping as Values

from corosyncctl.tool import Failed
from corosyncd.config.tree import Mapping, Node, Scalar, Sequence, Span

Splice = tuple[int, int, str]
"""The start and end of a piece of text, and its replacement."""

_COMMENT = re.compile(r"#[^\r\n]*")
_COMMA = re.compile(r"(?:\s|#[^\r\n]*+)*+,[ \t]*")
_DASH = re.compile(r"(?<![^\r\n]) *-(?=\s)")


def occurrences(node: Node) -> list[Node]:
    """Return the items of a list node, or the node itself if it is not a list."""
    return node.items if isinstance(node, Sequence) else [node]


class Layout(ABC):
    """The text of a file, for computing replacements at the positions that the parser recorded."""

    def __init__(self, name: str, text: str) -> None:
        """Wrap a file's text. ``name`` appears in error messages."""
        self._name = name
        self._text = text
        self._newline = next((each for each in ("\r\n", "\n", "\r") if each in text), "\n")

    @abstractmethod
    def replace(self, old: Scalar, value: str) -> Splice:
        """Change a value."""

    @abstractmethod
    def add_value(self, section: Mapping, key: str, value: str) -> Splice:
        """Add a key that the section lacks."""

    @abstractmethod
    def add_section(self, parent: Mapping, key: str, values: Values[str, str]) -> Splice:
        """Add a subsection that the parent lacks."""

    @abstractmethod
    def add_occurrence(self, parent: Mapping, key: str, values: Values[str, str]) -> Splice:
        """Add another occurrence of an existing subsection."""

    @abstractmethod
    def delete(self, section: Mapping, key: str) -> list[Splice]:
        """Delete a key with all its values."""

    @abstractmethod
    def remove(self, parent: Mapping, key: str, section: Mapping) -> list[Splice]:
        """Remove one occurrence of a subsection."""

    def _line_start(self, position: int) -> int:
        return self._text.rfind(self._newline[-1], 0, position) + 1

    def _line_end(self, position: int) -> int:
        """Return the offset at which the next line starts."""
        return self._text.find(self._newline[-1], position) + 1 or len(self._text)

    def _before(self, position: int) -> str:
        return self._text[self._line_start(position) : position].lstrip("\ufeff")

    def _indent(self, position: int) -> str:
        before = self._before(position)
        return before[: len(before) - len(before.lstrip(" \t"))]

    def _lines(self, lines: Iterable[str]) -> str:
        return "".join(line + self._newline for line in lines)

    def _insert_lines(self, after: int, lines: Iterable[str]) -> Splice:
        end = self._line_end(after)
        lead = "" if self._text.endswith(self._newline[-1], 0, end) else self._newline
        return end, end, lead + self._lines(lines)


class ConfLayout(Layout):
    """A corosync.conf, in which every key, brace and comment has a line to itself."""

    def replace(self, old: Scalar, value: str) -> Splice:
        """Change a value."""
        return *old.span, value if old.text else f" {value}"

    def add_value(self, section: Mapping, key: str, value: str) -> Splice:
        """Add a key after the section's last value."""
        ends = [each.span[1] for _, node in section.entries for each in occurrences(node) if isinstance(each, Scalar)]
        return self._insert_lines(max(ends, default=section.span[0]), [f"{self._inner_indent(section)}{key}: {value}"])

    def add_section(self, parent: Mapping, key: str, values: Values[str, str]) -> Splice:
        """Add a subsection before the parent's closing brace."""
        if not parent.span[1]:
            return self._insert_lines(len(self._text), ["", *_block(f"{key} {{", values, "", "  ")])
        outer = self._inner_indent(parent)
        inner = outer + (outer.removeprefix(self._indent(parent.span[0])) or "  ")
        return self._insert_lines(self._line_start(parent.span[1]) - 1, _block(f"{key} {{", values, outer, inner))

    def add_occurrence(self, parent: Mapping, key: str, values: Values[str, str]) -> Splice:
        """Add another occurrence of a subsection, formatted like the last one."""
        last = [each for each in occurrences(_entry(parent, key)[1]) if isinstance(each, Mapping)][-1]
        start, end = last.span
        head = self._text[start : self._text.index("{", start) + 1]
        gap = [""] if self._start_with_gap(start) < self._line_start(start) else []
        return self._insert_lines(end, [*gap, *_block(head, values, self._indent(start), self._inner_indent(last))])

    def delete(self, section: Mapping, key: str) -> list[Splice]:
        """Delete every line of a key."""
        spans = [each.span for each in occurrences(_entry(section, key)[1])]
        return [(self._line_start(start), self._line_end(end), "") for start, end in spans]

    def remove(self, parent: Mapping, key: str, section: Mapping) -> list[Splice]:
        """Remove a subsection and the blank line before it, but not its comments."""
        start, end = section.span
        lines = (line.strip(" \t\r") for line in self._text[start:end].split("\n"))
        comments = [self._indent(start) + line for line in lines if line.startswith("#")]
        return [(self._start_with_gap(start), self._line_end(end), self._lines(comments))]

    def _inner_indent(self, section: Mapping) -> str:
        starts = [each.span[0] for _, node in section.entries for each in occurrences(node) if each.span[1]]
        return self._indent(starts[-1]) if starts else self._indent(section.span[0]) + "  "

    def _start_with_gap(self, position: int) -> int:
        start = self._line_start(position)
        previous = self._line_start(max(start - 1, 0))
        return start if self._text[previous:start].strip() else previous


def _block(head: str, values: Values[str, str], outer: str, inner: str) -> list[str]:
    return [outer + head, *(f"{inner}{key}: {value}" for key, value in values.items()), outer + "}"]


class YamlLayout(Layout):
    """A YAML file in block style, flow style or both."""

    def replace(self, old: Scalar, value: str) -> Splice:
        """Change a value."""
        start, end = old.span
        return start, end, _scalar(value) if end > start else f" {_scalar(value)}"

    def add_value(self, section: Mapping, key: str, value: str) -> Splice:
        """Add a key at the end of the section."""
        return self._add_entry(section, _entries({key: value}))

    def add_section(self, parent: Mapping, key: str, values: Values[str, str]) -> Splice:
        """Add a subsection at the end of its parent."""
        if parent.flow:
            return self._add_entry(parent, [f"{key}: {_inline(values)}"])
        return self._add_entry(parent, [f"{key}:", *(f"  {entry}" for entry in _entries(values))])

    def add_occurrence(self, parent: Mapping, key: str, values: Values[str, str]) -> Splice:
        """Add a list item, formatted like the last one."""
        sequence = _entry(parent, key)[1]
        if not isinstance(sequence, Sequence):
            raise Failed(f"{self._name}: write '{key}' as a list, with '-' before each item")
        last = sequence.items[-1]
        start, end = last.span
        if sequence.flow:
            gap = " " if self._before(start).strip() else self._newline + self._before(start)
            return end, end, f",{gap}{_inline(values)}"
        column = len(self._before(self._dash(sequence, len(sequence.items) - 1)))
        dash = f"{' ' * column}- "
        if not isinstance(last, Mapping) or last.flow:
            return self._insert_lines(end, [dash.ljust(last.place.column - 1) + _inline(values)])
        first, *rest = _entries(values)
        dash = dash.ljust(last.entries[0][0].place.column - 1)
        return self._insert_lines(end, [dash + first, *(" " * len(dash) + entry for entry in rest)])

    def delete(self, section: Mapping, key: str) -> list[Splice]:
        """Delete a key, but not its comments."""
        spans = [(name.span[0], node.span[1]) for name, node in section.entries]
        index = [name.text for name, _ in section.entries].index(key)
        start, end = spans[index]
        comments = self._comments(spans[index], section.entries[index])
        if section.flow:
            return self._cut_from_flow(spans, index, comments)
        if not self._before(start).strip():
            return [self._cut_lines(start, end, comments)]
        if index + 1 < len(spans) and not comments and not self._text[end : spans[index + 1][0]].strip():
            return [(start, spans[index + 1][0], "")]  # Move the next key up to follow the list item's dash.
        return [(start, end, " ".join(comments))]

    def remove(self, parent: Mapping, key: str, section: Mapping) -> list[Splice]:
        """Remove an item, but not its comments. Removing the last item also removes the key."""
        sequence = _entry(parent, key)[1]
        if not isinstance(sequence, Sequence) or len(sequence.items) == 1:
            return self.delete(parent, key)
        index = next(index for index, item in enumerate(sequence.items) if item is section)
        if sequence.flow:
            return self._cut_from_flow([item.span for item in sequence.items], index, self._comments(section.span, [section]))
        span = self._dash(sequence, index), section.span[1]
        return [self._cut_lines(*span, self._comments(span, [section]))]

    def _add_entry(self, section: Mapping, lines: list[str]) -> Splice:
        if section.flow:
            after = section.entries[-1][1].span[1] if section.entries else section.span[1] - 1
            return after, after, f"{', ' if section.entries else ''}{lines[0]}"
        indent = " " * (section.entries[0][0].place.column - 1) if section.entries else ""
        return self._insert_lines(section.span[1] or len(self._text), [indent + line for line in lines])

    def _dash(self, sequence: Sequence, index: int) -> int:
        """Return the position of the '-' that introduces an item of a block sequence."""
        after = sequence.items[index - 1].span[1] if index else self._line_start(sequence.span[0])
        match = _DASH.search(self._text, after)
        return match.end() - 1 if match else sequence.items[index].span[0]

    def _comments(self, span: Span, nodes: Iterable[Node]) -> list[str]:
        """Return the comments in a span. Between scalars, a '#' can only start a comment."""
        edges = [span[0], *(edge for node in nodes for scalar in _scalars(node) for edge in scalar.span), span[1]]
        gaps = zip(edges[::2], edges[1::2], strict=True)
        return [comment for start, end in gaps for comment in _COMMENT.findall(self._text, start, end)]

    def _cut_lines(self, start: int, end: int, comments: list[str]) -> Splice:
        comments = comments + _COMMENT.findall(self._text, end, self._line_end(end))
        return self._line_start(start), self._line_end(end), self._lines(self._indent(start) + each for each in comments)

    def _cut_from_flow(self, spans: list[Span], index: int, comments: list[str]) -> list[Splice]:
        start, end = spans[index]
        splices: list[Splice] = []
        if comma := _COMMA.match(self._text, end):
            comments, end = comments + _COMMENT.findall(comma[0]), comma.end()
        elif index and (comma := _COMMA.match(self._text, spans[index - 1][1])):
            if self._text[comma.start() : start].strip() == ",":
                start = comma.start()
            else:
                position = self._text.rindex(",", 0, comma.end())
                splices.append((position, position + 1, ""))
        if not self._before(start).strip() and self._text[end : self._line_end(end)].strip()[:1] in ("", "#"):
            return [*splices, self._cut_lines(start, end, comments)]
        kept = "".join(f" {comment}{self._newline}{self._indent(start)} " for comment in comments)
        return [*splices, (start, end, kept)]


def _entry(section: Mapping, key: str) -> tuple[Scalar, Node]:
    return next(entry for entry in section.entries if entry[0].text == key)


def _scalars(node: Node) -> Iterator[Scalar]:
    if isinstance(node, Scalar):
        yield node
    else:
        for child in node.items if isinstance(node, Sequence) else (each for entry in node.entries for each in entry):
            yield from _scalars(child)


def _entries(values: Values[str, str]) -> list[str]:
    return [f"{key}: {_scalar(value)}" for key, value in values.items()]


def _inline(values: Values[str, str]) -> str:
    return f"{{{', '.join(_entries(values))}}}"


def _scalar(value: str) -> str:
    return value if re.fullmatch(r"[\w/][\w./-]*", value) else json.dumps(value, ensure_ascii=False)
