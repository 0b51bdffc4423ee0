"""Parser and writer for the corosync.conf format.

The grammar is Corosync 3.1's, including its quirks (docs/protocol/configuration.md §1). Corosync stops at the first syntax error,
whereas this parser reports them all.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice

from corosyncd.config.problems import Place, Problems
from corosyncd.config.tree import MAXIMUM_ENTRIES, NOWHERE, TOO_MANY_ENTRIES, Mapping, Node, Scalar, Sequence, Span

LONGEST_LINE = 510
"""The maximum length of a line in bytes, excluding the newline."""
PATH_LIMIT = 255
"""The limit on the length of a key's full dotted path. It also bounds the nesting depth."""
_BLANKS = " \t"
_ENTRY = re.compile(rb"^[ \t]*+[^#\r\n]", re.MULTILINE)
_LONE_CR = re.compile(rb"\r(?!\n|\Z)")
_BYTE_ORDER_MARK = b"\xef\xbb\xbf"


@dataclass(slots=True)
class _Section:
    """A section that is still open."""

    name: Scalar
    path: str
    without_brace: bool = False
    """Whether its opening line lacked the brace."""
    entries: dict[str, list[tuple[Scalar, Node]]] = field(default_factory=dict)

    def add(self, key: Scalar, node: Node) -> None:
        self.entries.setdefault(key.text, []).append((key, node))

    def mapping(self, span: Span = NOWHERE) -> Mapping:
        """Convert the section to a Mapping. Repeated keys become a Sequence."""
        entries = []
        for given in self.entries.values():
            key, node = given[0]
            entries.append((key, node if len(given) == 1 else Sequence([each for _, each in given], node.place)))
        return Mapping(entries, self.name.place, span)


def parse(path: str, data: bytes, problems: Problems) -> Mapping:
    """Parse a file's contents into a tree, reporting errors to ``problems``."""
    problems.add_source(data)
    root = _Section(Scalar("", Place(path, 1, 1)), "")
    stack = [root]
    if any(islice(_ENTRY.finditer(data), MAXIMUM_ENTRIES, None)):
        problems.error(Place(path), "", TOO_MANY_ENTRIES)
        return root.mapping()
    if data.startswith(_BYTE_ORDER_MARK):
        problems.error(Place(path, 1, 1), "", "the file begins with a byte order mark; save it as UTF-8 without one")
        data = data[len(_BYTE_ORDER_MARK) :]
    for number, offset, line in _lines(path, _with_line_ends(path, data, problems), problems):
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


def _with_line_ends(path: str, data: bytes, problems: Problems) -> bytes:
    """Report the first CR without an LF, which ends no line in Corosync. If that is an error, split there, to avoid others."""
    if found := _LONE_CR.search(data):
        place = Place(path, data.count(b"\n", 0, found.start()) + 1, 1)
        if b"totem" in data and b"\n" not in data.rstrip():  # A main file cannot work as a single line.
            problems.error(place, "", "the file has CR line ends, so it is read as one line; save it with LF line ends")
            return data.replace(b"\r", b"\n")
        problems.invisible.setdefault((path, place.line), "CR")
        problems.warning(place, "", "the line contains a CR, which does not end it; save the file with LF line ends")
    return data


def _lines(path: str, data: bytes, problems: Problems) -> Iterator[tuple[int, int, str]]:
    """Yield the number, offset and text of each line, skipping blank lines and comments."""
    end = 0
    for number, line in enumerate(data.split(b"\n"), 1):
        text = line.decode("utf-8", "surrogateescape")
        offset, end = end, end + len(text) + 1
        if not line or line.startswith(b"\0"):
            continue  # A power failure can leave NULs at the end of a file. Corosync treats them as an empty line.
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
    """Parse one line. As in Corosync, a '{' anywhere in the line takes precedence over ':', and ':' over '}'."""
    section = stack[-1]
    if "{" in line:
        name, rest = _split(line, "{", start, offset)
        if not name.text and section.without_brace:
            section.without_brace = False  # The missing brace was reported on the previous line.
            return
        if not name.text:
            problems.error(start, section.path, "the section has no name; write it before '{', as in 'totem {'")
        elif rest.text:
            message = "nothing may follow '{', which opens a section; put the rest on the next line, or remove the '{'"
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
        message = "the line has no value; write 'key: value', or '{' after a section name"
        problems.error(start, section.path, message)
        if len(stack) == 1:
            stack.append(_Section(word, word.text, without_brace=True))


def _split(line: str, mark: str, start: Place, offset: int) -> tuple[Scalar, Scalar]:
    """Split a line at the first ``mark``, and return both parts with their positions."""
    at = line.index(mark)
    behind = line[at + 1 :].lstrip(_BLANKS)
    # Corosync cuts the line after the blanks that follow the mark, so if the name is missing, the mark becomes the name.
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
    """Return the dotted path of a key or section, reporting an error if it is too long."""
    if len((section.path + name.text).encode(errors="surrogateescape")) + 1 >= PATH_LIMIT:
        message = f"the full path of this key has {PATH_LIMIT} or more characters; shorten it"
        problems.error(name.place, section.path, message)
        return section.path
    return f"{section.path}.{name.text}" if section.path else name.text


def _close(stack: list[_Section], end: int) -> None:
    """Close the innermost section and add it to its parent. ``a.b {`` opens section ``b`` within ``a``."""
    section = stack.pop()
    node = section.mapping((section.name.span[0], end))
    first, *inner = section.name.text.split(".")
    for name in reversed(inner):
        node = Mapping([(Scalar(name, node.place, plain=False), node)], node.place)
    stack[-1].add(Scalar(first, section.name.place, plain=False), node)


def write(tree: Mapping, problems: Problems) -> str:
    """Format a tree as corosync.conf. Values that the format cannot represent are omitted with a warning."""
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
    """Return why a value cannot be written to corosync.conf, or "" if it can."""
    if "{" in value:
        return "with '{'"
    if any(letter in value for letter in "\n\r\0"):
        return "of several lines"
    if value != value.strip(_BLANKS):
        return "with leading or trailing whitespace"
    return "of this length" if len(line.encode(errors="surrogateescape")) > LONGEST_LINE else ""
