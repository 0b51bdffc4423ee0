"""Cuts other programs' messages where a credential or a command line could follow."""

from __future__ import annotations

import re
from typing import Final

_OMITTED: Final = r"\1 [omitted]"
_WORD: Final = "passw|passphrase|secret|token|bearer|authorization|credential"
_SYNTAX: Final = r"(?:pass|pwd|psk|community|COMMAND)=|CMD(?:END)? \(|invalid user|://(?=\S*@)| --?(?=[a-z])"
_ANY: Final = rf"(?i)((?:{_WORD}|key\b)\w*+|{_SYNTAX}).+"
_ASSIGNED: Final = rf"(?i)((?:{_WORD}|[_-]key)\w*+(?==)|\bpassword(?![\w-])|{_SYNTAX})(?! \[omitted\]).+"


def cut(text: str) -> str:
    """Cut a text of which nothing is known."""
    return re.sub(_ANY, _OMITTED, text)


def cut_remark(text: str) -> str:
    """Cut a recognised message. Pacemaker quotes agents in parentheses; elsewhere, a word such as "secrets" may be a name."""
    before, opening, rest = text.partition("(")
    end = rest.rfind(")") if rest.count(")") > rest.count("(") else len(rest)
    return re.sub(_ASSIGNED, _OMITTED, before + opening + cut(rest[:end]) + rest[end:])
