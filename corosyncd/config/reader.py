"""Reads sections of the tree against their models, and keeps the typed keys with their places.

Every problem of a section is reported at once. An unknown key is stored as text, as an upstream daemon does, with a warning that
names the nearest known key.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterable
from dataclasses import dataclass, field

from corosyncd.config.kinds import Kind
from corosyncd.config.problems import STATUS_CONFIGURATION, STATUS_LOGGING, Place, Problems
from corosyncd.config.schema import LISTS, SECTIONS, String, names
from corosyncd.config.tree import Mapping, Node, Scalar, Sequence
from corosyncd.config.typos import describe
from corosyncd.icmap.config_map import MAXIMUM_NAME_LENGTH, is_valid_name
from corosyncd.icmap.values import Value, integer_of

_DECISIVE = ("quorum", "nodelist", "node")
"""Sections that decide who has quorum."""


@dataclass(slots=True)
class Fields:
    """What one mapping holds: typed values by key, those of unknown keys as text, and what is nested."""

    section: str
    """Its name in the schema."""
    path: str
    """Its name in messages, which may have a number."""
    place: Place
    values: dict[str, tuple[Value, Scalar]] = field(default_factory=dict)
    nested: dict[str, tuple[Scalar, Node]] = field(default_factory=dict)

    def text(self, key: str, default: str = "") -> str:
        """A known key's value as text."""
        return str(self.values[key][0].python()) if key in self.values else default

    def number(self, key: str, default: int = 0) -> int:
        """A known integer key's value."""
        return integer_of(self.values[key][0], default) if key in self.values else default

    def place_of(self, key: str) -> Place:
        """Where a key's value stands, else where the section begins."""
        return self.values[key][1].place if key in self.values else self.place


def status_of(path: str) -> int:
    """The exit status that an error in this key ends the start with."""
    return STATUS_LOGGING if path == "logging" or path.startswith("logging.") else STATUS_CONFIGURATION


@dataclass(slots=True)
class Reader:
    """Collects the keys of the map from sections of the tree."""

    problems: Problems
    whole: Place
    """Stands for the file."""
    values: dict[str, Value] = field(default_factory=dict)
    """In file order."""
    places: dict[str, Place] = field(default_factory=dict)
    """Where each key stands."""
    sections: dict[str, Place] = field(default_factory=dict)

    def store(self, name: str, value: Value, place: Place) -> None:
        """Put one key into the map's contents; a later one replaces an earlier one."""
        if not is_valid_name(name):
            message = f"this name cannot be a key of the map: letters, digits and . _ / : - up to {MAXIMUM_NAME_LENGTH} in all"
            self.error(name, message, found=name, place=place)
            return
        self.values[name] = value
        self.places[name] = place

    def text(self, name: str, default: str = "") -> str:
        """The stored value of a key as text."""
        return str(self.values[name].python()) if name in self.values else default

    def number(self, name: str, default: int = 0) -> int:
        """The stored value of an integer key; one that is stored as a text, under a name with dots, does not count."""
        return integer_of(self.values.get(name), default)

    def place(self, name: str) -> Place:
        """Where a key stands; where it is missing, its section, or the file as a whole."""
        if name in self.places:
            return self.places[name]
        section, _, _ = name.rpartition(".")
        return self.sections.get(name) or (self.place(section) if section else self.whole)

    def error(
        self,
        key: str,
        message: str,
        allowed: str = "",
        *,
        found: str | None = None,
        place: Place | None = None,
        upstream_accepts: bool = False,
        temporary: str = "",
    ) -> None:
        """Report that a key's value cannot be used, or that the key is missing.

        ``found`` and ``place`` are those of the stored value, unless they are given.
        """
        found = self.text(key, "nothing") if found is None else found
        self.problems.error(
            place or self.place(key),
            key,
            message,
            found=found,
            allowed=allowed,
            status=status_of(key),
            upstream_accepts=upstream_accepts,
            temporary=temporary,
        )

    def warning(self, key: str, message: str, found: str = "", place: Place | None = None) -> None:
        """Report that a key, or its absence, may not do what it seems to."""
        self.problems.warning(place or self.place(key), key, message, found=found)

    def mappings(self, node: Node, path: str) -> list[Mapping]:
        """A section as the list of its occurrences: a list of mappings, one mapping, or nothing."""
        if isinstance(node, Scalar) and node.plain and not node.text:
            return []
        items, expected = [node], "a section with keys below it"
        if isinstance(node, Sequence):
            items, expected = node.items, "a list of sections"
        for item in items:
            if not isinstance(item, Mapping):
                self._wrong_form(item, path, expected)
        return [item for item in items if isinstance(item, Mapping)]

    def scalars(self, node: Node, path: str) -> list[Scalar]:
        """A value, or a list of values: a key given more than once."""
        items = node.items if isinstance(node, Sequence) else [node]
        found = [item for item in items if isinstance(item, Scalar)]
        if len(found) < len(items):
            self._wrong_form(node, path, "a value, or a list of values")
        return found

    def fields(self, section: str, mapping: Mapping, path: str = "", *, first_wins: bool = False) -> Fields:
        """Read one occurrence of a section, without storing; of a repeated key the last value counts, or the first."""
        path = path or section
        fields = Fields(section, path, mapping.place)
        model = SECTIONS[section]
        kinds = model.kinds()
        for key, node in mapping.entries:
            name = f"{path}.{key.text}"
            if key.text not in kinds and (f"{section}.{key.text}" in SECTIONS or not _holds_values(node)):
                fields.nested[key.text] = (key, node)
                continue
            if key.text in model.obsolete:
                self.doubt(key, name, f"this key is obsolete: {model.obsolete[key.text]}")
            elif key.text not in kinds:
                self._judge_unknown_key(key, path, names(section))
            scalars = self.scalars(node, name)
            for scalar in scalars[:1] if first_wins else scalars[-1:]:
                value = self._parse(kinds.get(key.text, String), scalar, name)
                if value is not None:
                    fields.values[key.text] = (value, scalar)
        return fields

    def section(self, section: str, node: Node) -> dict[str, list[Node]]:
        """Read and store a section with all that is nested in it, but for the lists, which it returns by their names."""
        lists: dict[str, list[Node]] = {}
        for mapping in self.mappings(node, section):
            self.sections.setdefault(section, mapping.place)
            fields = self.fields(section, mapping)
            self.store_fields(fields, section + ".")
            for key, (_, nested) in fields.nested.items():
                name = f"{section}.{key}"
                if name in LISTS:
                    lists.setdefault(name, []).append(nested)
                elif name in SECTIONS:
                    self.section(name, nested)
            self.unknown_sections(fields, section)
        return lists

    def unknown_sections(self, fields: Fields, prefix: str) -> None:
        """Report what is nested in a section and the schema does not have, and store it as texts under ``prefix``."""
        for name, (key, nested) in fields.nested.items():
            if f"{fields.section}.{name}" not in SECTIONS:
                if not SECTIONS[fields.section].free:
                    self.judge_unknown_section(key, fields.path, names(fields.section))
                self.strings(nested, f"{prefix}.{name}")

    def store_fields(self, fields: Fields, prefix: str) -> None:
        """Store everything of a mapping but what is nested."""
        for name, (value, scalar) in fields.values.items():
            self.store(prefix + name, value, scalar.place)

    def strings(self, node: Node, path: str) -> None:
        """Store a section that nobody here knows, as texts."""
        if isinstance(node, Scalar):
            value = self._parse(String, node, path)
            if value is not None:
                self.store(path, value, node.place)
        elif isinstance(node, Mapping):
            for key, child in node.entries:
                self.strings(child, f"{path}.{key.text}")
        else:
            for item in node.items:
                self.strings(item, path)

    def judge_unknown_section(self, key: Scalar, path: str, known: Iterable[str]) -> None:
        """Report a section that the schema lacks: an error, and in a corosync.conf a warning unless votes may depend on it."""
        name, near = self._nearest(key, path, known)
        advice = f'did you mean "{near}"?' if near else "remove it, since nothing reads it"
        message = f"there is no section {quoted(key.text)} here; {advice}"
        harmless = near not in _DECISIVE and not name.startswith("quorum.")
        self.error(name, message, near, found=key.text, place=key.place, upstream_accepts=harmless)

    def _judge_unknown_key(self, key: Scalar, path: str, known: Iterable[str]) -> None:
        """Warn of a key that no section has; an error under strict, and where a misspelt one would change who has quorum."""
        name, near = self._nearest(key, path, known)
        advice = f'did you mean "{near}"?' if near else "it is stored as text and nothing in the daemon reads it"
        self.doubt(key, name, f"unknown key: {advice}", near, wrong=bool(near) and name.startswith("quorum."))

    def _nearest(self, key: Scalar, path: str, known: Iterable[str]) -> tuple[str, str]:
        """The key's whole name, and the known one that it resembles most; "" where it resembles none."""
        if self.problems.overflowing:
            # The search is slow, and now matters only for the misspellings that are errors.
            known = known if path.startswith("quorum") else [name for name in known if name in _DECISIVE]
        near = difflib.get_close_matches(key.text[:MAXIMUM_NAME_LENGTH], list(known), n=1)
        return f"{path}.{key.text}" if path else key.text, near[0] if near else ""

    def doubt(self, key: Scalar, name: str, message: str, allowed: str = "", *, wrong: bool = False) -> None:
        """Warn of what has no effect; an error under strict, or where it is ``wrong``."""
        if self.problems.strict or wrong:
            self.error(name, message, allowed, found=key.text, place=key.place)
        else:
            self.problems.warning(key.place, name, message, found=key.text, allowed=allowed)

    def _wrong_form(self, node: Node, path: str, expected: str) -> None:
        found = node.text if isinstance(node, Scalar) else "a section" if isinstance(node, Mapping) else "a list"
        message = f"expected {expected}, got {quoted(found)}"
        self.error(path, message, expected, found=found, place=node.place, upstream_accepts=True)

    def _parse(self, kind: Kind, scalar: Scalar, path: str) -> Value | None:
        """The typed value of a scalar; None where it is refused, which is reported."""
        try:
            return kind.parse(scalar)
        except ValueError:
            message = f"expected {kind.allowed}, got {quoted(scalar.text)}"
        if " #" in scalar.text and scalar.place.file in self.problems.corosync_confs:
            message += "; put the comment on its own line"
        accepted = not kind.upstream_checks
        self.error(path, message, kind.allowed, found=scalar.text[:80], place=scalar.place, upstream_accepts=accepted)
        return None


def _holds_values(node: Node) -> bool:
    """Whether this is a key's value, or several of them, and not a section. An empty list is a section that never occurs."""
    if isinstance(node, Sequence):
        return bool(node.items) and not any(isinstance(item, Mapping) for item in node.items)
    return isinstance(node, Scalar)


def quoted(found: str) -> str:
    """What the user wrote, for a message: in quotes, made printable and cut."""
    printable = "".join(letter if letter.isprintable() else f"<{describe(letter)}>" for letter in found[:80])
    return f'"{printable}"' if printable else "nothing"
