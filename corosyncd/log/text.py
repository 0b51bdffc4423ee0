"""Escapes control characters in user-supplied text, which could otherwise forge log lines or control a terminal."""

from __future__ import annotations

from typing import Final

LINE_END: Final = 0x0A
VISIBLE: Final = {code: f"\\x{code:02x}" for code in (*range(0x20), 0x7F, *range(0x80, 0xA0)) if code not in (0x09, LINE_END)}
"""A table for ``str.translate``. It keeps tabs, and also newlines, since a traceback spans several lines."""
_ONE_LINE: Final = VISIBLE | {LINE_END: "\\x0a"}


def one_line(text: str) -> str:
    """Escape newlines and other control characters in text that may come from a user or another node."""
    return text.translate(_ONE_LINE)
