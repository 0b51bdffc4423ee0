"""A corosync.conf as a tree, and a tree as a corosync.conf.

The grammar is that of Corosync 3.1 with all its quirks (docs/protocol/configuration.md §1). Corosync stops at the first line that
it does not understand; here each is reported.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice

from corosyncd.config.problems import Place, Problems
from corosyncd.config.tree import MAXIMUM_ENTRIES, NOWHERE, TOO_MANY_ENTRIES, Mapping, Node, Scalar, Sequence, Span

LONGEST_LINE = 510
"""Bytes, without the end of the line."""
PATH_LIMIT = 255
"""A name and those of the sections around it stay below it; so sections cannot be nested without end either."""
_BLANKS = " \t"
_ENTRY = re.compile(rb"^[ \t]*+[^#\r\n]", re.MULTILINE)
_BYTE_ORDER_MARK = b"\xef\xbb\xbf"


@dataclass(slots=True)
class _Section:
    """A section that is being read."""

    name: Scalar
    path: str
    without_brace: bool = False
    """It was opened by its name alone."""
    entries: dict[str, list[tuple[Scalar, Node]]] = field(default_factory=dict)

    def add(self, key: Scalar, node: Node) -> None:
        self.entries.setdefault(key.text, []).append((key, node))

    def mapping(self, span: Span = NOWHERE) -> Mapping:
        """What is given more than once becomes a list."""
        entries = []
        for given in self.entries.values():
            key, node = given[0]
            entries.append((key, node if len(given) == 1 else Sequence([each for _, each in given], node.place)))
        return Mapping(entries, self.name.place, span)


def parse(path: str, data: bytes, problems: Problems) -> Mapping:
    """The tree of a file's bytes. What is wrong goes to ``problems``."""
    root = _Section(Scalar("", Place(path, 1, 1)), "")
    stack = [root]
    if any(islice(_ENTRY.finditer(data), MAXIMUM_ENTRIES, None)):
        problems.error(Place(path), "", TOO_MANY_ENTRIES)
        return root.mapping()
    if data.startswith(_BYTE_ORDER_MARK):
        problems.error(Place(path, 1, 1), "", "the file begins with a byte order mark; save it as UTF-8 without one")
        data = data[len(_BYTE_ORDER_MARK) :]
    for number, offset, line in _lines(path, data, problems):
        _read_line(line, Place(path, number, 1), offset, stack, problems)
    if root.entries and not any(isinstance(node, Mapping) for given in root.entries.values() for _, node in given):
        message = "no section is opened in this file, as in 'totem {'; if it is YAML, its name must end in .yaml"
        problems.error(root.name.place, "", message)
    for section in stack[1:]:
        message = f"the section {section.name.text} is not closed; add a line with '}}' after its last key"
        problems.error(section.name.place, section.path, message)
    while len(stack) > 1:
        _close(stack, 0)
    return root.mapping()


def _lines(path: str, data: bytes, problems: Problems) -> Iterator[tuple[int, int, str]]:
    """Lines that say something, with their numbers and offsets."""
    end = 0
    for number, line in enumerate(data.split(b"\n"), 1):
        text = line.decode("utf-8", "surrogateescape")
        offset, end = end, end + len(text) + 1
        if not line or line.startswith(b"\0"):
            continue  # What a power failure leaves at the end of a file; Corosync takes it for an empty line.
        if b"\0" in line:
            problems.error(Place(path, number, 1), "", "the line contains NUL bytes; save the file as plain text")
            continue
        if len(line) > LONGEST_LINE:
            message = f"the line has {len(line)} bytes, and the limit is {LONGEST_LINE}; shorten it"
            problems.error(Place(path, number, 1), "", message)
            continue
        text = text.removesuffix("\r").rstrip(_BLANKS)
        if text.lstrip(_BLANKS)[:1] not in ("", "#"):
            yield number, offset, text


def _read_line(line: str, start: Place, offset: int, stack: list[_Section], problems: Problems) -> None:
    """The first '{' counts, else the first ':', else a '}': wherever they stand."""
    section = stack[-1]
    if "{" in line:
        name, rest = _split(line, "{", start, offset)
        if not name.text and section.without_brace:
            section.without_brace = False  # An error already.
            return
        if not name.text:
            problems.error(start, section.path, "the section has no name; write it before '{', as in 'totem {'")
        elif rest.text:
            message = (
                f"nothing may follow '{{', which opens a section; put {rest.text[:80]!r} on the next line, or remove the '{{'"
            )
            problems.error(rest.place, section.path, message)
            if rest.text.endswith("}") or ":" in line[: line.index("{")]:
                return
        stack.append(_Section(name, _path(section, name, problems)))
    elif ":" in line:
        name, value = _split(line, ":", start, offset)
        if name.text:
            _path(section, name, problems)
            section.add(name, value)
        else:
            message = "there is no key before ':'; add it, or remove the line"
            problems.error(start, section.path, message, upstream_accepts=len(stack) > 1)
    elif "}" in line:
        if line.strip(_BLANKS) != "}":
            problems.error(start, section.path, "'}' closes a section and must be on its own line")
        if len(stack) > 1:
            _close(stack, offset + len(line))
        else:
            problems.error(start, "", "no section is open that this '}' could close; remove it, or look for a missing '{' above")
    else:
        word = Scalar(line.strip(_BLANKS)[:80], start, plain=False)
        message = f"{word.text!r} has no value; write 'key: value', or '{{' after a section name"
        problems.error(start, section.path, message)
        if len(stack) == 1:
            stack.append(_Section(word, word.text, without_brace=True))


def _split(line: str, mark: str, start: Place, offset: int) -> tuple[Scalar, Scalar]:
    """What stands before and behind the first ``mark``, with their places."""
    at = line.index(mark)
    behind = line[at + 1 :].lstrip(_BLANKS)
    # Corosync cuts the line behind the blanks that follow the mark: without a name, the mark itself is left as one.
    end = len(line) - len(behind) - 1
    before = line[:end].lstrip(_BLANKS)
    column = start.column + end - len(before)
    while len(before) > 1 and before[-1] in " \t:{":
        before = before[:-1]

    def scalar(text: str, column: int) -> Scalar:
        first = offset + column - 1
        return Scalar(text, start._replace(column=column), plain=False, span=(first, first + len(text)))

    return scalar(before, column), scalar(behind, len(line) - len(behind) + 1)


def _path(section: _Section, name: Scalar, problems: Problems) -> str:
    """The name of a key or section with those around it."""
    if len(os.fsencode(section.path + name.text)) + 1 >= PATH_LIMIT:
        message = f"the full path of this key has {PATH_LIMIT} or more characters; shorten it"
        problems.error(name.place, section.path, message)
        return section.path
    return f"{section.path}.{name.text}" if section.path else name.text


def _close(stack: list[_Section], end: int) -> None:
    """Put the innermost section under its parent; ``a.b {`` is ``b`` within ``a``."""
    section = stack.pop()
    node = section.mapping((section.name.span[0], end))
    first, *inner = section.name.text.split(".")
    for name in reversed(inner):
        node = Mapping([(Scalar(name, node.place, plain=False), node)], node.place)
    stack[-1].add(Scalar(first, section.name.place, plain=False), node)


def write(tree: Mapping, problems: Problems) -> str:
    """A tree as the text of a corosync.conf. A value that the format cannot hold is left out, with a warning."""
    text = "".join(f"{line}\n" for line in _section_lines(tree, "", "", problems))
    return text.replace("\n}\n", "\n}\n\n").rstrip("\n") + "\n"


def _section_lines(section: Mapping, path: str, indent: str, problems: Problems) -> Iterator[str]:
    for key, node in section.entries:
        name = f"{path}.{key.text}" if path else key.text
        for item in node.items if isinstance(node, Sequence) else [node]:
            if isinstance(item, Mapping):
                yield f"{indent}{key.text} {{"
                yield from _section_lines(item, name, indent + "  ", problems)
                yield f"{indent}}}"
            elif isinstance(item, Scalar):
                line = f"{indent}{key.text}: {item.text}".rstrip(_BLANKS)
                fault = _fault(item.text, line)
                if fault:
                    problems.warning(item.place, name, f"corosync.conf cannot hold a value {fault}; it is omitted")
                else:
                    yield line


def _fault(value: str, line: str) -> str:
    """What about a value does not fit into a line; "" where it does."""
    if "{" in value:
        return "with '{'"
    if any(letter in value for letter in "\n\r\0"):
        return "of several lines"
    if value != value.strip(_BLANKS):
        return "with leading or trailing whitespace"
    return "of this length" if len(os.fsencode(line)) > LONGEST_LINE else ""
