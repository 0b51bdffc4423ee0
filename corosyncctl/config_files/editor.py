"""Edits a configuration file in place, in either format. Comments, and everything outside the edited entry, are preserved.

Values and positions come from the daemon's parsers. The result of each edit is parsed again, and is rejected unless exactly the
intended keys have changed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from collections.abc import Mapping as Values
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

from corosyncctl.config_files.layout import ConfLayout, Layout, Splice, YamlLayout, occurrences
from corosyncctl.tool import Failed
from corosyncd.config import schema, source
from corosyncd.config.kinds import Kind
from corosyncd.config.problems import Problems
from corosyncd.config.tree import NOWHERE, Mapping, Scalar

Path = tuple[str, ...]
"""The names that lead to a section, which may occur several times: ``("nodelist", "node")``."""
_Content = tuple[Path, dict[str, list[str]]]
"""One occurrence of a section, with the values of each key as written."""


class _Section(NamedTuple):
    """One occurrence of a section."""

    path: Path
    mapping: Mapping
    ancestors: tuple[Mapping, ...]

    def scalars(self) -> dict[str, list[Scalar]]:
        found = {key.text: [each for each in occurrences(node) if isinstance(each, Scalar)] for key, node in self.mapping.entries}
        return {key: scalars for key, scalars in found.items() if scalars}

    def content(self) -> _Content:
        return self.path, {key: [each.text for each in scalars] for key, scalars in self.scalars().items()}


class Editor:
    """An editor for the text of one file.

    Each method parses the text at most twice, and raises Failed for an unsupported layout.
    """

    def __init__(self, name: str, text: str) -> None:
        """Wrap a file's text. ``name`` determines the format, and appears in error messages."""
        self.name = name
        self.text = text
        self._is_conf = source.is_corosync_conf(name, text.encode(errors="surrogateescape"))

    def sections(self, path: Path) -> list[dict[str, str]]:
        """Return the values of each occurrence of a section as the daemon reads them: ``false`` and ``00`` are both "0"."""
        model = schema.SECTIONS.get(".".join(path))
        kinds = model.kinds() if model else {}
        return [
            {key: _parsed(kinds.get(key), scalars[-1]) for key, scalars in section.scalars().items()}
            for section in self._find(path)
        ]

    def get(self, path: Path, key: str) -> str | None:
        """Return a key's value from whichever occurrence of a section has it."""
        return next((each[key] for each in reversed(self.sections(path)) if key in each), None)

    def put(self, path: Path, key: str, value: str | None) -> None:
        """Set a key in the occurrence of a section that already has it, or else in the first occurrence.

        If ``value`` is None, delete the key from all occurrences.
        """
        sections = self.sections(path)
        holders = [index for index, section in enumerate(sections) if key in section]
        if value is None:
            self.update(path, key, dict.fromkeys(holders))
        elif not holders:
            self.set(path, self._first(path), key, value)
        elif sections[holders[-1]][key] != value:
            self.set(path, holders[-1], key, value)

    def set(self, path: Path, index: int, key: str, value: str) -> None:
        """Change or add a value in the occurrence ``index`` of a section."""
        self.update(path, key, {index: value})

    def delete(self, path: Path, index: int, key: str) -> None:
        """Delete an existing key."""
        self.update(path, key, {index: None})

    def update(self, path: Path, key: str, values: Values[int, str | None]) -> None:
        """Set a key, or delete it with None, in several occurrences of a section at once."""
        sections, layout = self._find(path), self._layout()
        expected = {id(section): section.content() for section in self._all()}
        splices = []
        for index, value in values.items():
            section = sections[index]
            written = expected[id(section)][1]
            if value is None:
                splices += layout.delete(section.mapping, key)
                del written[key]
            elif key in written:
                splices.append(layout.replace(section.scalars()[key][-1], value))
                written[key][-1] = value
            else:
                splices.append(layout.add_value(section.mapping, key, value))
                written[key] = [value]
        self._commit((*path, key), splices, expected.values())

    def append(self, path: Path, values: Values[str, str]) -> None:
        """Add an occurrence of a section after the last one, in the same style.

        If there is none, add the section to its parent.
        """
        if existing := self._find(path):
            splice = self._layout().add_occurrence(existing[-1].ancestors[-1], path[-1], values)
        else:
            index = self._first(path[:-1])
            # The section exists in the YAML file but is empty, so delete it first.
            if any(key.text == path[-1] for key, _ in self._find(path[:-1])[index].mapping.entries):
                splices = self._layout().delete(self._find(path[:-1])[index].mapping, path[-1])
                self._commit(path, splices, map(_Section.content, self._all()))
            splice = self._layout().add_section(self._find(path[:-1])[self._first(path[:-1])].mapping, path[-1], values)
        added = (path, {key: [value] for key, value in values.items()})
        self._commit(path, [splice], [*map(_Section.content, self._all()), added])

    def remove(self, path: Path, index: int) -> None:
        """Remove an occurrence of a section, with the sections in it."""
        gone = self._find(path)[index]
        kept = [each for each in self._all() if not any(one is gone.mapping for one in (each.mapping, *each.ancestors))]
        self._commit(path, self._layout().remove(gone.ancestors[-1], path[-1], gone.mapping), map(_Section.content, kept))

    def _all(self) -> list[_Section]:
        return _parse(self.name, self.text, self._is_conf)

    def _find(self, path: Path) -> list[_Section]:
        return [section for section in self._all() if section.path == path]

    def _first(self, path: Path) -> int:
        """Return the index of the first occurrence that can take a key.

        A section ``a`` that is only implied by ``a.b {`` cannot.
        """
        for index, section in enumerate(self._find(path)):
            if section.mapping.span != NOWHERE or not path:
                return index
        raise Failed(f"{self.name} has no section {'.'.join(path)}")

    def _layout(self) -> Layout:
        return (ConfLayout if self._is_conf else YamlLayout)(self.name, self.text)

    def _commit(self, subject: Path, splices: Iterable[Splice], expected: Iterable[_Content]) -> None:
        pieces, position = [], 0
        for start, end, replacement in sorted(splices):
            pieces += [self.text[position:start], replacement]
            position = end
        text = "".join(pieces) + self.text[position:]
        with suppress(Failed):
            if _by_path(map(_Section.content, _parse(self.name, text, self._is_conf))) == _by_path(expected):
                self.text = text
                return
        raise Failed(
            f"{self.name}: cannot change {'.'.join(subject)} without affecting other settings; simplify the layout there, or "
            "edit the file and run corosyncctl config sync"
        )


def editor(name: str, text: str) -> Editor:
    """Return the editor for a file."""
    return Editor(name, text)


@lru_cache(maxsize=16)  # Cached, because most nodes have identical files.
def _parse(name: str, text: str, is_conf: bool) -> list[_Section]:
    problems = Problems()
    root = source.parse(name, text.encode(errors="surrogateescape"), problems, is_conf=is_conf)
    if problems.errors:
        raise Failed(f"{name} is not a valid configuration (line {problems.errors[0].line}); run corosyncctl config check there")
    return list(_walk(_Section((), root, ())))


def _walk(section: _Section) -> Iterator[_Section]:
    yield section
    for key, node in section.mapping.entries:
        for each in occurrences(node):
            if isinstance(each, Mapping):
                yield from _walk(_Section((*section.path, key.text), each, (*section.ancestors, section.mapping)))


def _parsed(kind: Kind | None, scalar: Scalar) -> str:
    with suppress(ValueError):
        if kind is not None:
            return str(kind.parse(scalar).python())
    return scalar.text


def _by_path(contents: Iterable[_Content]) -> dict[Path, list[dict[str, list[str]]]]:
    """Group the sections' values by path. Empty sections are ignored, since in YAML they look like empty values."""
    found: dict[Path, list[dict[str, list[str]]]] = {}
    for path, written in contents:
        values = {key: texts for key, texts in written.items() if any(texts) or ".".join((*path, key)) not in schema.SECTIONS}
        if values:
            found.setdefault(path, []).append(values)
    return found
