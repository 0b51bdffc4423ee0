"""Keeps an inline key out of messages, diffs and bundles.

A typo can turn the key into another setting's value, a name or a syntax error, so this works on the text, and not on the tree.
It cuts the text at the names of settings, and suspects what follows ``key`` and whatever else is about as long as a key.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

REDACTED: Final = "(redacted)"
KEY_LENGTH: Final = 100
"""A key has at least 127 characters, but a typo can cost it some."""
_LONGEST_KEY: Final = 4096
_LINE: Final = 512
_REMEMBERED: Final = 1 << 16
"""The number of suspect characters that ``Secrets`` recognises."""
_STRUCTURE: Final = r"""(?mx)
    (?P<key> (?: ^[ \t\#-]*+ | (?<=[\s{,\#]) ) ["']?key["']? [ \t]*+ [:=] | ^[ \t]*+ key \b )
    | (?: ^[ \t\#-]*+ | (?<=[ \t{,]) ) ["']? (?: exec_[\w-]{1,40} | id | [a-z]{2}[a-z_][a-z0-9_.]{0,40} ) ["']?
      [ \t]*+ (?: : | \{(?=\s) )
    | ^[ \t]*+ \} (?=\s|\Z)
    | (?<!\S) \#++ (?=\s|\Z) | ^[ \t]*+ \#++ (?=\S{0,40}\s|[-=*]{4})
"""
"""The name ``key``, another name, the end of a section, or the beginning of a comment."""
_LONG_BY_NATURE: Final = r"/[\w./-]*[._-][\w/]{0,40}|(?:\d{1,10}[\s,]+)+\d{1,10}"
"""A path, or a list of node ids."""
_ENCODED: Final = r"(?<![\w+/])(?=[a-zA-Z+/]*+\d)[a-zA-Z0-9+/]{60,}+=*|(?<!\S)(?![#=*/-]{4}|//)\S{120,}"


def _suspects(text: str) -> Iterator[tuple[int, int]]:
    """Yield the spans that may be the key, in order."""
    start, after = 0, None
    for mark in (*re.finditer(_STRUCTURE, text), None):
        end = mark.start() if mark else len(text)
        is_key = bool(after and after["key"])
        if mark and is_key and not _may_end_key(text[start:end]):
            continue
        if after and not is_key and _is_in_comment(after):
            line_end = start + len(text[start:end].partition("\n")[0])
            yield from (word.span() for word in re.compile(_ENCODED).finditer(text, start, line_end))
            start = line_end
        value = text[start:end].strip()
        if value and (is_key or _is_too_long(after, value)):
            start = text.index(value, start)
            yield start, start + len(value)
        start, after = mark.end() if mark else end, mark


def _may_end_key(value: str) -> bool:
    """A passphrase may contain what looks like a name, so a key ends with its line, or at a comma in YAML's flow style."""
    return "\n" in value or len(value) > _LONGEST_KEY or (len(value) >= KEY_LENGTH and value.rstrip().endswith(","))


def _is_in_comment(mark: re.Match[str]) -> bool:
    return "#" in mark.string[max(mark.end() - _LINE, 0) : mark.end()].rpartition("\n")[2]


def _is_too_long(after: re.Match[str] | None, value: str) -> bool:
    is_command = after and "exec_" in after[0]  # One of corosync-qdevice's heuristics.
    return len(value) >= KEY_LENGTH and not is_command and not re.fullmatch(_LONG_BY_NATURE, value[:_LONGEST_KEY])


def _without(text: str, spans: Iterable[tuple[int, int]]) -> str:
    parts: list[str] = []
    done = 0
    for start, end in spans:
        if start > done or not parts:
            parts += [text[done:start], REDACTED]
        done = end
    return "".join(parts) + text[done:]


def redacted(text: str) -> str:
    """Return a configuration, or a part of one, without the key, even if that is commented out or the syntax is wrong."""
    return _without(text, _suspects(text))


def _quotable(text: str) -> Iterator[str]:
    """Yield the suspects, except for short comments and paths. Messages have the same words, such as corosync-keygen."""
    for start, end in _suspects(text):
        line = text[max(start - _LINE, 0) : start].rpartition("\n")[2]
        if end - start >= KEY_LENGTH or not (line.lstrip().startswith("#") or text.startswith("/etc/", start)):
            yield text[start:end]


def holds_key(text: str) -> bool:
    """Return whether a configuration has an inline key, even one that is commented out or has lost its name to a typo."""
    return any(end - start >= KEY_LENGTH and not _is_prose(text, start, end) for start, end in _suspects(text))


def _is_prose(text: str, start: int, end: int) -> bool:
    is_comment = text[max(start - _LINE, 0) : start].rpartition("\n")[2].lstrip().startswith("#")
    return is_comment and max(map(len, text[start:end].split())) < KEY_LENGTH / 2


class Secrets:
    """The suspect parts of some configurations. A message may quote any piece of them."""

    def __init__(self, configurations: Iterable[str], shortest: int) -> None:
        """Recognise pieces of at least ``shortest`` characters."""
        suspects = "\0".join(part for text in configurations for part in _quotable(text))[:_REMEMBERED]
        self._size = shortest
        forms = (suspects, " ".join(suspects.split()))  # YAML folds lines.
        pieces = (form[at : at + shortest] for form in forms for at in range(len(form) - shortest + 1))
        self._pieces = {piece for piece in pieces if not piece.isspace()}

    def removed_from(self, text: str) -> str:
        """Return a text without these secrets."""
        places = range(len(text)) if self._pieces else ()
        return _without(text, ((at, at + self._size) for at in places if text[at : at + self._size] in self._pieces))


def shown(name: str, value: str) -> str:
    """Return a setting's value as others may see it. ``name`` is its dotted path."""
    if name == "totem.key":
        return value and REDACTED
    return value if ".exec_" in name else redacted(value)
