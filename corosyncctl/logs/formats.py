"""Parses one line of a log: a JSON entry, or a message in the layout of a log file, of syslog or of the journal.

Sources: docs/protocol/configuration.md §18.1, RFC 3164, RFC 5424, journalctl(1).
"""

from __future__ import annotations

import json
import re
import time
from datetime import UTC, datetime, timedelta
from typing import Any, Final, NamedTuple

from corosyncctl.cluster.credentials import cut_remark
from corosyncctl.cluster.flight_record import Entry, read_entry
from corosyncctl.logs import remarks
from corosyncctl.logs.lazy_pattern import LazyPattern
from corosyncctl.logs.skipped import Reason
from corosyncctl.logs.times import split_time
from corosyncd.log.boot_id import boot_id
from corosyncd.log.levels import BY_WORD, FACILITIES, WORDS

OTHER: Final = "other"
"""The channel of another program's lines."""
_LEVELS: Final = {word: WORDS[number] for word, number in BY_WORD.items()} | {"warn": "warning"}
_LEVEL: Final = "|".join(_LEVELS)
_PROGRAM: Final = r"corosyncd?"
_HOST: Final = r"(?P<host>\w[\w.:%-]{0,254})"
_PRIORITY: Final = LazyPattern(r"<(\d{1,3})>(1 )?")
_RFC_5424: Final = LazyPattern(
    rf'(?:-|{_HOST}) {_PROGRAM} (?:(?P<pid>\d{{1,10}})|\S++) \S++ (?:-|(?:\[(?:[^]"]|"(?:[^"\\]|\\.)*+")*+\])++) \ufeff?'
)
_SYSLOG: Final = LazyPattern(
    rf"(?:{_HOST} +)??(?:(?:{'|'.join(FACILITIES)})\.(?P<level>{_LEVEL}) +)?"  # BusyBox adds the priority.
    rf"(?:\S{{1,255}}/)?{_PROGRAM}(?:\.service)?(?:\[(?P<pid>\d{{1,10}})\])?:"
)
_LOG_FILE: Final = LazyPattern(rf"\[(?P<pid>\d{{1,10}})\] {_HOST} corosync(?= |{_LEVEL})")
_MESSAGE: Final = LazyPattern(
    rf"\s*+(?P<level>{_LEVEL})?\s*+\[(?P<subsystem>(?!\d+\])\w{{1,32}}) *+\] "
    r"(?P<origin>[\w./-]{1,255}\.(?:c|py):(?:[\w<>]{1,64}:)?\d+ )?"
)
_USUAL: Final = LazyPattern(rf"{_HOST} corosync\[([0-9]{{1,10}})\]: +\[([A-Z]{{1,32}}) *\] (?![\w./-]*+:\w)(.*)")
"""A shortcut for the commonest combination of ``_SYSLOG`` and ``_MESSAGE``."""
_REPEATED: Final = LazyPattern(r" *message repeated \d+ times: \[(.*)\]")
_BOOT: Final = LazyPattern(r"-- (?:Boot ([0-9a-f]{32})|Boot \S+|Reboot) --")
_OTHER: Final = LazyPattern(  # The layouts of syslog, of RFC 5424, and of the log files of Pacemaker 1 and 2.
    rf"(?:\[\d+\] )?(?:{_HOST} +)??(?:\w+\.(?:{_LEVEL}) +)?(?P<program>[a-zA-Z][\w.-]*+)"
    r"(?:(?:\[\d+\])?:| *\[\d+\] \(\S+\s*\)| (?:\d+|-) - (?:-|\[[^]]*\]))\s+"
)
_OTHER_IN_JSON: Final = LazyPattern(rf'"SYSLOG_IDENTIFIER" ?: ?"(?!corosync|{remarks.PROGRAMS})')
_LONGEST_REMARK: Final = 1000
_COLOUR: Final = LazyPattern(r"\x1b\[[\d;:]{0,32}m")
_OURS: Final = LazyPattern(rf"\b{_PROGRAM}(?:\[\d+\]| +(?:{_LEVEL}) )|\[(?:TOTEM|QUORUM|KNET|MAIN|SERV|VOTEQ|CPG|CFG) *\]")


class Line(NamedTuple):
    """A parsed line. The entry's time may lack the zone and the year, and its level may be empty."""

    entry: Entry
    host: str = ""
    ambiguous: bool = False
    """Whether the text may begin with a function name."""
    channel: str = ""
    """How the line reached syslog or the journal: ``syslog`` or ``stderr``."""
    number: int = 0
    is_routine: bool = False
    """Whether the line is neither a known event nor a problem."""


class Parser:
    """Parses the lines of one log, in order."""

    def __init__(self) -> None:
        self.marker = ""
        """The journal's boot marker, if the last line was one."""
        self._boot_host: str | None = None
        self._boot = ""
        self._booted: datetime | None = None

    def parse(self, line: str) -> Line | Reason | None:
        """Return the parsed line, or the reason why it is skipped. Return None for a line without content."""
        self.marker = ""
        if "\x1b[0m" in line:
            line = _COLOUR.sub("", line)
        line = line.strip().removeprefix("data: ")  # strip() also removes the record separator of json-seq.
        if line.startswith("{"):
            return _json(line)
        if not line or line.startswith("-- "):
            if boot := _BOOT.match(line):
                self.marker, self._boot_host = boot[0], None
                self._enter(_boot_id(boot[1]))
            return None
        line = line.replace("\xa0", " ")  # Copying from a web page or an email leaves non-breaking spaces.
        found = self._text(line)
        return found if isinstance(found, Line) or _OURS.search(line) else Reason.OTHER_PROGRAM

    def _enter(self, boot: str) -> None:
        current = boot and boot == boot_id()
        self._boot, self._booted = boot, datetime.now(UTC) - timedelta(seconds=time.monotonic()) if current else None

    def _text(self, line: str) -> Line | Reason:
        level, envelope = "", _SYSLOG
        if priority := _PRIORITY.match(line):
            level, envelope, line = WORDS[int(priority[1]) % 8], _RFC_5424 if priority[2] else _SYSLOG, line[priority.end() :]
        moment, rest = split_time(line, self._booted)
        if isinstance(moment, datetime) and not self._boot and (usual := _USUAL.match(rest)):
            host, pid, subsystem, text = usual.groups()
            return Line(Entry(moment, subsystem, level, text, "", pid=int(pid)), host, True, "syslog")
        if head := envelope.match(rest):
            level = level or _LEVELS.get(head.groupdict().get("level") or "", "")
            host = head["host"] or ""
            self._boot_host = host if self._boot_host is None else self._boot_host
            boot = self._boot if host == self._boot_host else ""
            return _by(head["pid"], _relayed(rest[head.end() :], moment, host, level, boot))
        if found := _written(rest, moment, ""):
            return found
        if isinstance(moment, datetime) and (head := _OTHER.match(rest)):
            return _other(moment, head["host"] or "", head["program"], rest[head.end() :])
        # A container runtime puts its own timestamp before the daemon's.
        inner, rest = split_time(rest)
        if isinstance(moment, datetime) and isinstance(inner, datetime):
            return _written(rest, moment, "") or Reason.MALFORMED
        return _json(rest) if rest.startswith("{") else Reason.MALFORMED


def _other(moment: datetime, host: str, program: str, text: str, boot: str = "") -> Line:
    """Return another program's line. It has an event name only if it is a remark."""
    text = " ".join(text[:_LONGEST_REMARK].split())
    name, fields = remarks.recognise(program, text) or ("", {})
    if name:
        text = cut_remark(text)
    if "reason" in fields:
        fields["reason"] = cut_remark(fields["reason"])
    return Line(Entry(moment, program, "notice", text, boot, name, fields), host, channel=OTHER)


def _by(pid: str | None, line: Line | Reason) -> Line | Reason:
    """Attribute a line to the process that the envelope names."""
    if isinstance(line, Reason) or not pid or not pid.isdecimal() or len(pid) > 10:
        return line
    return Line(Entry(*line.entry[:-1], int(pid)), *line[1:])


def _written(text: str, moment: datetime | Reason, boot: str) -> Line | Reason | None:
    """Parse the daemon's own layout after the timestamp. Return None if the text does not match."""
    head = _LOG_FILE.match(text)
    message = _MESSAGE.match(text, head.end() if head else len(text) - len(text.removeprefix("corosync ")))
    if message is None:
        return None
    if isinstance(moment, Reason):
        return moment
    entry = Entry(moment, message["subsystem"], _LEVELS.get(message["level"], ""), text[message.end() :], boot)
    entry = entry._replace(pid=int(head["pid"])) if head else entry
    return Line(entry, head["host"] if head else "", ambiguous=not message["origin"])


def _relayed(message: str, moment: datetime | Reason, host: str, level: str, boot: str) -> Line | Reason:
    """Parse a message that syslog or the journal has received from the daemon, directly or from its standard error."""
    message = (repeated[1] if (repeated := _REPEATED.match(message)) else message).strip()
    if message.startswith("{"):
        found = _own_json(message)
        return found._replace(host=found.host or host) if isinstance(found, Line) else found
    own, rest = (None, message) if message[:1] == "[" and message[1:2].isalpha() else split_time(message)
    if isinstance(moment, Reason) and isinstance(own, datetime):
        moment = own
    if isinstance(moment, Reason):
        return moment
    line = _written(rest, moment, boot)
    # The daemon printed this before logging was set up, for example to report a configuration error.
    if not isinstance(line, Line):
        return Line(Entry(moment, "MAIN", "", message, boot), host, channel="stderr")
    if line.entry.level:
        return Line(line.entry, line.host or host, line.ambiguous, "stderr")
    return Line(line.entry._replace(level=level) if level else line.entry, host, line.ambiguous, "syslog")


def _json(text: str) -> Line | Reason:
    if '"__REALTIME_TIMESTAMP"' not in text or ('"time"' in text and read_entry(text)):
        return _own_json(text)
    return Reason.OTHER_PROGRAM if _OTHER_IN_JSON.search(text) else journal_entry(text)


def _own_json(text: str) -> Line | Reason:
    entry = read_entry(text)
    if entry is None or entry.event in remarks.NAMES:
        return Reason.MALFORMED
    return Line(entry, str(json.loads(text).get("host") or "")[:255] if '"host"' in text else "")


def journal_entry(text: str) -> Line | Reason:
    """Parse an entry of ``journalctl -o json``."""
    try:
        fields = json.loads(text)
        program = _field(fields, "SYSLOG_IDENTIFIER") or _field(fields, "_COMM") or "corosync"
        microseconds = int(_field(fields, "_SOURCE_REALTIME_TIMESTAMP") or fields["__REALTIME_TIMESTAMP"])
        moment = datetime.fromtimestamp(microseconds / 1e6, UTC)
        level = WORDS[int(priority) % 8] if (priority := _field(fields, "PRIORITY")) else ""
        message, host, boot, pid = (_field(fields, name) for name in ("MESSAGE", "_HOSTNAME", "_BOOT_ID", "_PID"))
    except (ValueError, KeyError, TypeError, OverflowError, OSError, RecursionError):
        return Reason.MALFORMED
    if not re.fullmatch(_PROGRAM, program):
        return _other(moment, host[:255], program[:255], message, _boot_id(boot))
    return _by(pid, _relayed(message, moment, host[:255], level, _boot_id(boot))) if message else Reason.MALFORMED


def _field(fields: dict[str, Any], name: str) -> str:
    """Decode a journal field. Binary data is a list of bytes, and a repeated field is a list of values."""
    value = fields.get(name) or ""
    if isinstance(value, list):
        value = bytes(value).decode(errors="replace") if isinstance(value[0], int) else value[0]
    return str(value)


def _boot_id(digits: str) -> str:
    """Format a boot id as the kernel and the flight record do."""
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:32])) if digits else ""
