"""Edits a configuration file in place, in either format. Everything outside the edited entry stays byte for byte."""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass, field

import yaml

from corosyncctl.tool import Failed
from corosyncd.config import source

Path = tuple[str, ...]
"""The names that lead to a section, which may occur several times: ``("nodelist", "node")``."""


class Editor(ABC):
    """The text of one file. Each method raises Failed for a layout that it cannot handle."""

    def __init__(self, name: str, text: str) -> None:
        """``name`` is for error messages."""
        self.name = name
        self.text = text
        self._newline = "\r\n" if "\r\n" in text else "\n"

    @abstractmethod
    def sections(self, path: Path) -> list[dict[str, str]]:
        """Return the plain values of each occurrence of a section."""

    @abstractmethod
    def set(self, path: Path, index: int, key: str, value: str) -> None:
        """Change or add a value in the occurrence ``index`` of a section."""

    @abstractmethod
    def delete(self, path: Path, index: int, key: str) -> None:
        """Delete a value that exists."""

    @abstractmethod
    def append(self, path: Path, values: Mapping[str, str]) -> None:
        """Add an occurrence of a section after the last one, in the same style."""

    @abstractmethod
    def remove(self, path: Path, index: int) -> None:
        """Remove an occurrence of a section."""

    def get(self, path: Path, key: str) -> str | None:
        """Return a value of a section, whichever occurrence has it."""
        return next((each[key] for each in reversed(self.sections(path)) if key in each), None)

    def put(self, path: Path, key: str, value: str | None) -> None:
        """Set a value in whichever occurrence of a section has it, or else in the first. None deletes it."""
        sections = self.sections(path)
        if not sections:
            raise Failed(f"{self.name} has no section {'.'.join(path)}")
        index = next((index for index in reversed(range(len(sections))) if key in sections[index]), 0)
        if value is None and key in sections[index]:
            self.delete(path, index, key)
        elif value is not None and sections[index].get(key) != value:
            self.set(path, index, key, value)

    def _replace(self, start: int, end: int, text: str) -> None:
        self.text = self.text[:start] + text + self.text[end:]

    def _line_start(self, position: int) -> int:
        return self.text.rfind("\n", 0, position) + 1

    def _line_end(self, position: int) -> int:
        """The start of the next line."""
        return self.text.find("\n", position) + 1 or len(self.text)

    def _insert_lines(self, after: int, lines: list[str]) -> None:
        end = self._line_end(after)
        lead = "" if self.text[:end].endswith("\n") else self._newline
        self._replace(end, end, lead + "".join(line + self._newline for line in lines))


def editor(name: str, text: str) -> Editor:
    """Return the editor for a file's format."""
    return (_Conf if source.is_corosync_conf(name, text.encode(errors="surrogateescape")) else _Yaml)(name, text)


@dataclass
class _Block:
    """A section of a corosync.conf. Positions are offsets into the text."""

    path: Path
    opening: int
    closing: int = 0
    values: dict[str, tuple[int, int]] = field(default_factory=dict)


class _Conf(Editor):
    def _blocks(self, path: Path) -> list[_Block]:
        """Parse as Corosync does: in each line, the first '{' counts, else the first ':', else a '}'."""
        found, stack = [], [_Block((), 0)]
        for line in re.finditer(r"^[ \t]*+([^#\s].*?)[ \t\r]*$", self.text, re.MULTILINE):
            if "{" in line[1]:
                stack.append(_Block((*stack[-1].path, *line[1].partition("{")[0].rstrip(" \t:").split(".")), line.start(1)))
                found.append(stack[-1])
            elif ":" in line[1]:
                key, _, value = line[1].partition(":")
                stack[-1].values[key.strip()] = (line.end(1) - len(value.lstrip(" \t")), line.end(1))
            elif "}" in line[1] and len(stack) > 1:
                stack.pop().closing = line.start(1)
        if len(stack) > 1:
            raise Failed(f"{self.name}: the section {'.'.join(stack[-1].path)} is not closed")
        return [block for block in found if block.path == path]

    def _indent(self, position: int) -> str:
        line = self.text[self._line_start(position) : self._line_end(position)]
        return line[: len(line) - len(line.lstrip(" \t"))]

    def _inner_indent(self, block: _Block) -> str:
        return self._indent(max(block.values.values())[0]) if block.values else self._indent(block.opening) + "  "

    def sections(self, path: Path) -> list[dict[str, str]]:
        return [{key: self.text[start:end] for key, (start, end) in block.values.items()} for block in self._blocks(path)]

    def set(self, path: Path, index: int, key: str, value: str) -> None:
        block = self._blocks(path)[index]
        if key in block.values:
            self._replace(*block.values[key], value)
        else:
            last = max((end for _, end in block.values.values()), default=block.opening)
            self._insert_lines(last, [f"{self._inner_indent(block)}{key}: {value}"])

    def delete(self, path: Path, index: int, key: str) -> None:
        start, end = self._blocks(path)[index].values[key]
        self._replace(self._line_start(start), self._line_end(end), "")

    def append(self, path: Path, values: Mapping[str, str]) -> None:
        last = self._blocks(path)[-1]
        outer, inner = self._indent(last.opening), self._inner_indent(last)
        gap = [""] if self._blank_line_before(last.opening) is not None else []
        head = self.text[last.opening : self.text.index("{", last.opening) + 1]
        self._insert_lines(
            last.closing, [*gap, outer + head, *(f"{inner}{key}: {value}" for key, value in values.items()), outer + "}"]
        )

    def remove(self, path: Path, index: int) -> None:
        block = self._blocks(path)[index]
        blank = self._blank_line_before(block.opening)
        self._replace(self._line_start(block.opening) if blank is None else blank, self._line_end(block.closing), "")

    def _blank_line_before(self, position: int) -> int | None:
        end = self._line_start(position)
        start = self._line_start(max(end - 1, 0))
        return start if end and not self.text[start:end].strip() else None


class _Yaml(Editor):
    def _root(self) -> yaml.MappingNode:
        try:
            root = yaml.compose(self.text.replace("\t", " "), yaml.BaseLoader)  # PyYAML rejects tabs that YAML allows.
        except (yaml.YAMLError, RecursionError):
            root = None
        if not isinstance(root, yaml.MappingNode):
            raise Failed(f"{self.name} is not a valid configuration; run corosyncctl config check there")
        return root

    def _child(self, path: Path) -> yaml.Node | None:
        node: yaml.Node | None = self._root()
        for name in path:
            node = (
                next((value for key, value in node.value if key.value == name), None)
                if isinstance(node, yaml.MappingNode)
                else None
            )
        return node

    def _mappings(self, path: Path) -> list[yaml.MappingNode]:
        node = self._child(path)
        items = node.value if isinstance(node, yaml.SequenceNode) else [node]
        return [item for item in items if isinstance(item, yaml.MappingNode)]

    def sections(self, path: Path) -> list[dict[str, str]]:
        return [
            {str(key.value): value.value for key, value in mapping.value if isinstance(value, yaml.ScalarNode)}
            for mapping in self._mappings(path)
        ]

    def set(self, path: Path, index: int, key: str, value: str) -> None:
        mapping, text = self._mappings(path)[index], _scalar(value)
        if old := next((node for name, node in mapping.value if name.value == key), None):
            self._replace(_start(old), _end(old), text if _end(old) > _start(old) else f" {text}")
        elif not mapping.flow_style:
            self._insert_lines(_end(mapping), [f"{' ' * mapping.value[0][0].start_mark.column}{key}: {text}"])
        else:
            after = _end(mapping.value[-1][1]) if mapping.value else _start(mapping) + 1
            self._replace(after, after, f"{', ' if mapping.value else ''}{key}: {text}")

    def delete(self, path: Path, index: int, key: str) -> None:
        mapping = self._mappings(path)[index]
        place = next(place for place, (name, _) in enumerate(mapping.value) if name.value == key)
        spans = [(_start(name), _end(value)) for name, value in mapping.value]
        start, end = spans[place]
        if mapping.flow_style:
            self._cut_from_flow(spans, place)
        elif not self.text[self._line_start(start) : start].strip():
            self._replace(self._line_start(start), self._line_end(end), "")
        elif place + 1 < len(spans) and not self.text[self._line_end(end) : spans[place + 1][0]].strip():
            self._replace(start, spans[place + 1][0], "")  # The next key moves up to the dash.
        else:
            self._replace(start, end, "")

    def append(self, path: Path, values: Mapping[str, str]) -> None:
        sequence = self._child(path)
        if not isinstance(sequence, yaml.SequenceNode):
            raise Failed(f"{self.name}: write {'.'.join(path)} as a list, with '-' before each item")
        last, entries = sequence.value[-1], [f"{key}: {_scalar(value)}" for key, value in values.items()]
        inline = f"{{{', '.join(entries)}}}"
        if sequence.flow_style:
            alone = not self.text[self._line_start(_start(last)) : _start(last)].strip()
            gap = self._newline + " " * last.start_mark.column if alone else " "
            self._replace(_end(last), _end(last), f",{gap}{inline}")
            return
        dash = self._dash(last)
        column = dash - self._line_start(dash)
        lead = f"{' ' * column}-".ljust(max(last.start_mark.column, column + 2))
        lines = [lead + inline] if last.flow_style else [lead + entries[0], *(" " * len(lead) + each for each in entries[1:])]
        self._insert_lines(_end(last), lines)

    def remove(self, path: Path, index: int) -> None:
        sequence, items = self._child(path), self._mappings(path)
        if len(items) == 1:
            self.delete(path[:-1], 0, path[-1])
        elif isinstance(sequence, yaml.SequenceNode) and sequence.flow_style:
            self._cut_from_flow([(_start(item), _end(item)) for item in items], index)
        else:
            self._replace(self._line_start(self._dash(items[index])), self._line_end(_end(items[index])), "")

    def _dash(self, item: yaml.Node) -> int:
        """The position of the '-' that introduces an item of a block sequence."""
        return list(re.finditer(r"^ *-(?=\s)", self.text[: _start(item)], re.MULTILINE))[-1].end() - 1

    def _cut_from_flow(self, spans: list[tuple[int, int]], place: int) -> None:
        start, end = spans[place]
        if comma := re.compile(r"\s*,[ \t]*").match(self.text, end):
            self._replace(start, comma.end(), "")
        elif place and self.text[spans[place - 1][1] : start].strip() == ",":
            self._replace(spans[place - 1][1], end, "")
        else:
            self._replace(start, end, "")


def _start(node: yaml.Node) -> int:
    return int(node.start_mark.index)


def _end(node: yaml.Node) -> int:
    """The end of a node's last token; a block's own end mark lies behind the comments that follow it."""
    if isinstance(node, yaml.CollectionNode) and not node.flow_style:
        return _end(node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1])
    return int(node.end_mark.index)


def _scalar(value: str) -> str:
    return value if re.fullmatch(r"[\w/][\w./-]*", value) else json.dumps(value, ensure_ascii=False)
