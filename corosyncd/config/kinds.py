"""The value types of settings. Each validates a scalar, converts it to a map value, and describes the permitted input.

``schema`` assigns one to every key.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from coroipc.map_values import ValueType
from corosyncd.config.tree import Scalar
from corosyncd.icmap.config_map import MAXIMUM_VALUE_LENGTH
from corosyncd.icmap.values import Value, number, text

RANGES: dict[ValueType, tuple[int, int]] = {
    ValueType.UINT8: (0, 0xFF),
    ValueType.UINT16: (0, 0xFFFF),
    ValueType.INT32: (-(1 << 31), (1 << 31) - 1),
    ValueType.UINT32: (0, 0xFFFFFFFF),
    ValueType.UINT64: (0, 0xFFFFFFFFFFFFFFFF),
}

# The syntax of strtoll in base 10: leading blanks, a sign and digits. 010 is ten.
_DECIMAL = re.compile(r"[ \t]*[+-]?[0-9]+", re.ASCII)
_BOOLEANS = {"true": 0, "True": 0, "TRUE": 0, "false": 1, "False": 1, "FALSE": 1}


class Kind:
    """The base class of value types. ``allowed`` describes the valid input for error messages."""

    allowed: str
    upstream_checks: bool = True
    """False if Corosync silently uses the default for an invalid value."""
    booleans: tuple[str, str] | None = None
    """The words that unquoted true and false translate to, or None to leave them as text."""

    def parse(self, scalar: Scalar) -> Value:
        """Convert a scalar to a map value. Raises ValueError if it is invalid."""
        raise NotImplementedError


def translated(scalar: Scalar, booleans: tuple[str, str] | None) -> str:
    """Return the scalar's text, translating an unquoted true or false to the corresponding word of ``booleans``."""
    if booleans is not None and scalar.plain and scalar.text in _BOOLEANS:
        return booleans[_BOOLEANS[scalar.text]]
    return scalar.text


@dataclass(frozen=True)
class Whole(Kind):
    """A fixed-size integer, optionally restricted to a narrower range."""

    stored: ValueType
    minimum: int | None = None
    maximum: int | None = None
    booleans: tuple[str, str] | None = None
    unit: str = ""

    @property
    def allowed(self) -> str:  # type: ignore[override]
        """A description of the valid range."""
        low, high = self._range()
        if self.booleans:
            return "0 or 1"
        number = f"an integer number of {self.unit}" if self.unit else "a decimal integer"
        return f"the number {low}" if low == high else f"{number} from {low} to {high}"

    def _range(self) -> tuple[int, int]:
        low, high = RANGES[self.stored]
        return (low if self.minimum is None else self.minimum, high if self.maximum is None else self.maximum)

    def parse(self, scalar: Scalar) -> Value:
        """Parse a decimal integer and check its range."""
        word = translated(scalar, self.booleans)
        low, high = self._range()
        # Check the length first, because converting a long string to int takes quadratic time.
        if len(word) > 64 or _DECIMAL.fullmatch(word) is None or not low <= int(word) <= high:
            raise ValueError(self.allowed)
        return number(self.stored, int(word))


@dataclass(frozen=True)
class Choice(Kind):
    """One of several words."""

    words: tuple[str, ...]
    booleans: tuple[str, str] | None = None
    any_case: bool = False
    upstream_checks: bool = True

    @property
    def allowed(self) -> str:  # type: ignore[override]
        """A list of the valid words."""
        return "one of: " + ", ".join(self.words) if len(self.words) > 1 else self.words[0]

    def parse(self, scalar: Scalar) -> Value:
        """Accept one of the words, preserving its case."""
        word = translated(scalar, self.booleans)
        if (word.lower() if self.any_case else word) not in self.words:
            raise ValueError(self.allowed)
        return text(word)


@dataclass(frozen=True)
class Text(Kind):
    """A string with a maximum length in UTF-8 bytes, optionally constrained by a pattern."""

    maximum: int = MAXIMUM_VALUE_LENGTH - 1
    pattern: str = ""
    described: str = ""
    upstream_checks: bool = True

    @property
    def allowed(self) -> str:  # type: ignore[override]
        """A description of the valid strings."""
        return self.described or f"a string of at most {self.maximum} bytes"

    def parse(self, scalar: Scalar) -> Value:
        """Check the length and the pattern. NULs are rejected because they would truncate the value in the map."""
        word = scalar.text
        fits = len(word.encode("utf-8", "surrogateescape")) <= self.maximum and "\0" not in word
        if not fits or (self.pattern and re.fullmatch(self.pattern, word, re.ASCII) is None):
            raise ValueError(self.allowed)
        return text(word)


_DSCP_NAMES = {
    **{f"cs{group}": group << 3 for group in range(8)},
    **{f"af{group}{drop}": group << 3 | drop << 1 for group in range(1, 5) for drop in range(1, 4)},
    "ef": 46,
}


@dataclass(frozen=True)
class Dscp(Kind):
    """A differentiated-services code point by number or by name, stored as a number."""

    allowed = "a number from 0 to 63 (decimal, 0x hexadecimal, 0 octal), or one of: cs0 to cs7, af11 to af43, ef"

    def parse(self, scalar: Scalar) -> Value:
        """Parse a case-insensitive name, or a number in C notation."""
        word = scalar.text.lower()
        if word in _DSCP_NAMES:
            return number(ValueType.UINT8, _DSCP_NAMES[word])
        for pattern, base in (("0x[0-9a-f]{1,8}", 16), ("0[0-7]{0,8}", 8), ("[1-9][0-9]{0,8}", 10)):
            if re.fullmatch(pattern, word) and int(word, base) <= 63:
                return number(ValueType.UINT8, int(word, base))
        raise ValueError(self.allowed)
