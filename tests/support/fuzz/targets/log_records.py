"""Fuzzes the log process with datagrams, and with untrusted text from the ring and from clients.

Claims: a datagram is logged or rejected; a record cannot inject further lines or terminal control characters.
"""

from __future__ import annotations

from collections import Counter
from typing import Any, Final

from corosyncd.log.event import Where
from corosyncd.log.levels import Priority
from corosyncd.log.log_relay import parse_event
from corosyncd.log.records import Record, pack, parse
from corosyncd.log.settings import Settings
from corosyncd.log.sink import Sink
from tests.support.fuzz.target import claim

CONTROLS: Final = frozenset(map(chr, (*range(0x20), 0x7F, *range(0x80, 0xA0)))) - {"\t"}
LONGEST_LINE: Final = 1024
"""Maximum line length in bytes in upstream's layout, including the prefix."""
DATAGRAM, TEXT, LINE = range(3)
"""Input types, selected by the first byte: a raw datagram, a record's text, or an engine's datagram."""
FORMATS: Final = ("corosync", "json")
TEXTS: Final = ("plain", "two\nlines", "\x1b[31mred\x07", "\udcff not UTF-8", "\x85\u2028", "x" * 3000, "a\rb\tc", "\n" * 300)


class LogRecordsTarget:
    """Input: type, log format, then the data."""

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        records = [_record(text) for text in TEXTS]
        records.append(records[0]._replace(dropped=7, where=Where("ring.py", "receive", 12)))
        records.append(records[0]._replace(event="link_down", fields={"nodes": [1, 2], "seconds": 1.5, "reason": TEXTS[2]}))
        packed = [pack(record) for record in records]
        kinds = ((DATAGRAM, packed), (TEXT, [text.encode("utf-8", "surrogateescape") for text in TEXTS]), (LINE, packed))
        self.seeds = [bytes((kind, form)) + piece for kind, pieces in kinds for piece in pieces for form in range(len(FORMATS))]

    def run(self, data: bytes) -> None:
        """Log one datagram or text."""
        if len(data) < 2:
            return
        kind, form, rest = data[0], data[1], data[2:]
        output = _Output()
        sink = Sink(Settings(format=FORMATS[form % 2]), output.write, output)  # type: ignore[arg-type]
        kind %= 3
        if kind == LINE:
            event = parse_event(rest, "CPG")
            sink.take(pack(_record(event.text)._replace(event=event.name, fields=event.fields, where=event.where)))
        elif kind == TEXT:
            sink.take(pack(_record(rest.decode("utf-8", "surrogateescape"))))
        elif not _settings(rest):
            sink.take(rest)
        self.dropped["refused"] += not output.lines
        for line in output.lines:
            claim(CONTROLS.isdisjoint(line), f"a line is one line: {line!r}")
            claim(
                form % 2 == 1 or len(line.encode("utf-8", "surrogateescape")) <= LONGEST_LINE, f"{len(line)} characters in a line"
            )


def _settings(datagram: bytes) -> bool:
    """Return whether a datagram holds settings. Those are skipped, because the sink would open the files that they name."""
    try:
        return isinstance(parse(datagram), Settings)
    except ValueError:
        return False


def _record(text: str) -> Record:
    return Record(42, 1000.5, "TOTEM", Priority.NOTICE, text)


class _Output:
    """Captures the output to both standard error and syslog."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def write(self, lines: list[str], *syslog: Any) -> None:
        self.lines += lines
