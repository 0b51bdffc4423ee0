"""Validates sections of the parse tree against the schema, and collects their typed keys and positions.

All problems in a section are reported together. As in Corosync, an unknown key is stored as a string. It also gets a warning that
suggests the closest known key.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field

from corosyncd.config.defaults import default_text
from corosyncd.config.kinds import Kind
from corosyncd.config.problems import STATUS_CONFIGURATION, STATUS_LOGGING, Place, Problems
from corosyncd.config.redaction import REDACTED
from corosyncd.config.schema import LISTS, SECTIONS, String, names
from corosyncd.config.tree import Mapping, Node, Scalar, Sequence
from corosyncd.config.typos import describe
from corosyncd.icmap.config_map import MAXIMUM_NAME_LENGTH, is_valid_name
from corosyncd.icmap.values import Value, integer_of

_QUORUM_SECTIONS = ("quorum", "nodelist", "node")
"""The sections that affect quorum."""


@dataclass(slots=True)
class Fields:
    """The contents of one section: its typed values (strings for unknown keys) and its nested sections."""

    section: str
    """The section's name in the schema."""
    path: str
    """The section's name in messages, which may include a list position."""
    place: Place
    values: dict[str, tuple[Value, Scalar]] = field(default_factory=dict)
    nested: dict[str, tuple[Scalar, Node]] = field(default_factory=dict)

    def text(self, key: str, default: str = "") -> str:
        """Return a key's value as text."""
        return str(self.values[key][0].python()) if key in self.values else default

    def number(self, key: str, default: int = 0) -> int:
        """Return an integer key's value."""
        return integer_of(self.values[key][0], default) if key in self.values else default

    def place_of(self, key: str) -> Place:
        """Return the position of a key's value, or of the section if the key is absent."""
        return self.values[key][1].place if key in self.values else self.place


def status_of(path: str) -> int:
    """Return the daemon's exit status for an error in this key."""
    return STATUS_LOGGING if path == "logging" or path.startswith("logging.") else STATUS_CONFIGURATION


@dataclass(slots=True)
class Reader:
    """Collects map keys from the sections of a parse tree."""

    problems: Problems
    whole: Place
    """The position that refers to the whole file."""
    values: dict[str, Value] = field(default_factory=dict)
    """The map keys, in file order."""
    places: dict[str, Place] = field(default_factory=dict)
    """Each key's position in the file."""
    sections: dict[str, Place] = field(default_factory=dict)

    def store(self, name: str, value: Value, place: Place) -> None:
        """Store a map key, replacing any earlier value. An invalid name is reported as an error."""
        if not is_valid_name(name):
            message = f"this name cannot be a key of the map: letters, digits and . _ / : - up to {MAXIMUM_NAME_LENGTH} in all"
            name = re.sub(r"(exec_\S*\s).*", rf"\1{REDACTED}", name)  # Without its colon, a heuristic's command is in the name.
            self.error(name, message, found=name, place=place)
            return
        self.values[name] = value
        self.places[name] = place

    def text(self, name: str, default: str = "") -> str:
        """Return a stored key's value as text."""
        return str(self.values[name].python()) if name in self.values else default

    def text_or_default(self, name: str) -> str:
        """Return a setting's value as text, or its default if it is absent."""
        return self.text(name) if name in self.values else default_text(name)

    def number(self, name: str, default: int = 0) -> int:
        """Return a stored integer key's value. A key written with a dotted name is stored as text, and yields ``default``."""
        return integer_of(self.values.get(name), default)

    def place(self, name: str) -> Place:
        """Return a key's position, falling back to its closest enclosing section and then to the whole file."""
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
        """Report an invalid or missing key.

        ``found`` and ``place`` default to the stored value and its position.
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
        """Report that a key, or its absence, may not have the intended effect."""
        self.problems.warning(place or self.place(key), key, message, found=found)

    def mappings(self, node: Node, path: str) -> list[Mapping]:
        """Return the occurrences of a section, which may be written as a list, as one mapping or as an empty value."""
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
        """Return a key's values. There are several if the key is repeated or holds a list."""
        items = node.items if isinstance(node, Sequence) else [node]
        found = [item for item in items if isinstance(item, Scalar)]
        if len(found) < len(items):
            self._wrong_form(node, path, "a value, or a list of values")
        return found

    def fields(self, section: str, mapping: Mapping, path: str = "", *, first_wins: bool = False) -> Fields:
        """Parse one occurrence of a section without storing it. For a repeated key the last value wins, unless ``first_wins``."""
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
                self.report_ineffective(key, name, f"this key is obsolete: {model.obsolete[key.text]}")
            elif key.text not in kinds:
                self._report_unknown_key(key, path, names(section))
            scalars = self.scalars(node, name)
            for scalar in scalars[:1] if first_wins else scalars[-1:]:
                value = self._parse(kinds.get(key.text, String), scalar, name)
                if value is not None:
                    fields.values[key.text] = (value, scalar)
        return fields

    def section(self, section: str, node: Node) -> dict[str, list[Node]]:
        """Parse and store a section and its subsections. Nested lists are not stored, but returned by name."""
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
        """Report subsections that are not in the schema, and store their keys as strings under ``prefix``."""
        for name, (key, nested) in fields.nested.items():
            if f"{fields.section}.{name}" not in SECTIONS:
                if not SECTIONS[fields.section].free:
                    self.report_unknown_section(key, fields.path, names(fields.section))
                self.strings(nested, f"{prefix}.{name}")

    def store_fields(self, fields: Fields, prefix: str) -> None:
        """Store a section's values under ``prefix``, excluding its subsections."""
        for name, (value, scalar) in fields.values.items():
            self.store(prefix + name, value, scalar.place)

    def strings(self, node: Node, path: str) -> None:
        """Recursively store an unknown section's values as strings."""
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

    def report_unknown_section(self, key: Scalar, path: str, known: Iterable[str]) -> None:
        """Report an unknown section as an error. In a corosync.conf it is only a warning, unless it could affect quorum."""
        name, near = self._nearest(key, path, known)
        advice = f'did you mean "{near}"?' if near else "remove it, since nothing reads it"
        message = f"there is no section {quoted(key.text)} here; {advice}"
        harmless = near not in _QUORUM_SECTIONS and not name.startswith("quorum.")
        self.error(name, message, near, found=key.text, place=key.place, upstream_accepts=harmless)

    def _report_unknown_key(self, key: Scalar, path: str, known: Iterable[str]) -> None:
        """Warn about an unknown key. It is an error in strict mode, or if it looks like a misspelt quorum setting."""
        name, near = self._nearest(key, path, known)
        advice = f'did you mean "{near}"?' if near else "it is stored as text and nothing in the daemon reads it"
        self.report_ineffective(key, name, f"unknown key: {advice}", near, wrong=bool(near) and name.startswith("quorum."))

    def _nearest(self, key: Scalar, path: str, known: Iterable[str]) -> tuple[str, str]:
        """Return the key's full path and the closest known name, which is "" if none is similar."""
        if self.problems.overflowing:
            # There are already too many problems and fuzzy matching is slow, so look only for misspellings that would be errors.
            known = known if path.startswith("quorum") else [name for name in known if name in _QUORUM_SECTIONS]
        import difflib  # Imported late, because a correct file never gets here.

        near = difflib.get_close_matches(key.text[:MAXIMUM_NAME_LENGTH], list(known), n=1)
        return f"{path}.{key.text}" if path else key.text, near[0] if near else ""

    def report_ineffective(self, key: Scalar, name: str, message: str, allowed: str = "", *, wrong: bool = False) -> None:
        """Warn about a key or section that has no effect. In strict mode, or with ``wrong``, report an error instead."""
        if self.problems.strict or wrong:
            self.error(name, message, allowed, found=key.text, place=key.place)
        else:
            self.problems.warning(key.place, name, message, found=key.text, allowed=allowed)

    def _wrong_form(self, node: Node, path: str, expected: str) -> None:
        found = node.text if isinstance(node, Scalar) else "a section" if isinstance(node, Mapping) else "a list"
        message = f"expected {expected}, got {quoted(found)}"
        self.error(path, message, expected, found=found, place=node.place, upstream_accepts=True)

    def _parse(self, kind: Kind, scalar: Scalar, path: str) -> Value | None:
        """Return a scalar's typed value, or report an error and return None."""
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
    """Return whether a node holds values rather than sections. An empty list counts as a list of sections."""
    if isinstance(node, Sequence):
        return bool(node.items) and not any(isinstance(item, Mapping) for item in node.items)
    return isinstance(node, Scalar)


def quoted(found: str) -> str:
    """Quote user input for a message, truncating it and naming any unprintable characters."""
    printable = "".join(letter if letter.isprintable() else f"<{describe(letter)}>" for letter in found[:80])
    return f'"{printable}"' if printable else "nothing"
