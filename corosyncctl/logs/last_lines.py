"""Remembers what each host logged last, by any program. Before a boot, that shows when and how the host went down."""

from __future__ import annotations

from bisect import insort
from collections import deque
from datetime import timedelta
from operator import itemgetter
from typing import Final

from corosyncctl.cluster.credentials import cut
from corosyncctl.logs.formats import Line, journal_entry
from corosyncctl.logs.lazy_pattern import LazyPattern
from corosyncctl.logs.remarks import LAST_LINE, LAST_LINES_QUOTED, is_unrelated

REMEMBERED: Final = 100
_LONGEST_ENTRY: Final = 16 << 10
_EARLY_BOOT: Final = timedelta(seconds=5)
"""syslog may write other lines of a new boot before the kernel's first one."""
_FASTEST_BOOT: Final = timedelta(seconds=2)
_FINAL: Final = timedelta(seconds=30)
_SHUTDOWN: Final = LazyPattern(
    r"systemd-shutdown|shutdown:|\S*journal\S*: Journal stopped"
    r"|\S*syslog\S*: .*(?:exiting|shutting down)|exiting on signal"
    r"|kernel: .*(?:Kernel logging \(proc\) stopped|reboot: |systemd-shutdown)"
    r"|systemd: (?:Stopping .*System Logg|Stopped target .*(?:Graphical|Network|File Systems|Login Prompts)"
    r"|Stopped .*Load Kernel Modules|Reached target .*(?:Reboot|Power.Off|Halt|System Shutdown|Final Step|Unmount All))"
)
"""What shows a shutdown only at the very end of a log. A user's systemd logs none of these at a logout."""
_SHUTDOWN_OR_LOGOUT: Final = LazyPattern(r"systemd: (?:Reached target .*Shutdown|Stopped target )")
_LOGOUT: Final = LazyPattern(r"systemd: .*(?:Exit the Session|User Manager for)")


class LastLines:
    """The latest lines of other programs than the daemon."""

    def __init__(self, maximum_hosts: int) -> None:
        self.unfiltered: set[str] = set()
        """The hosts that have lines of programs outside the cluster stack."""
        self._maximum_hosts = maximum_hosts
        self._lines: dict[str, list[tuple[int, Line]]] = {}
        self._entries: deque[tuple[int, str]] = deque(maxlen=REMEMBERED)

    def add(self, number: int, line: Line) -> None:
        """Remember a line that is not a remark."""
        if line.host not in self._lines and len(self._lines) >= self._maximum_hosts:
            return
        own = self._lines.setdefault(line.host, [])
        insort(own, (number, line), key=itemgetter(0))  # The sieve passes on lines out of order.
        del own[:-REMEMBERED]
        if _is_unfiltered(line):
            self.unfiltered.add(line.host)

    def defer(self, number: int, text: str) -> None:
        """Remember a journal entry in JSON. Parsing all of them would be slow."""
        if len(text) < _LONGEST_ENTRY and '"__REALTIME_TIMESTAMP"' in text:
            self._entries.append((number, text[text.find("{") :]))

    def parse_deferred(self) -> None:
        """Add the entries that ``defer`` has kept."""
        while self._entries:
            number, text = self._entries.popleft()
            if isinstance(line := journal_entry(text), Line):
                self.add(number, line)

    def before(self, boot: Line, *, is_intact: bool) -> list[tuple[int, Line]]:
        """Return the lines before a boot as remarks, and forget them. The field ``abrupt`` tells that a shutdown is missing."""
        self.parse_deferred()
        gap = _EARLY_BOOT if boot.entry.subsystem == "kernel" else timedelta()
        remembered = self._lines.pop(boot.host, [])
        lines = [(number, line) for number, line in remembered if _between(line, boot) >= gap]
        if shutdown := _shutdown([it for it in lines if _between(it[1], lines[-1][1]) <= _FINAL]):
            return [(shutdown[0], _as_remark(shutdown[1], "host_stopping"))]
        if _shutdown([it for it in remembered if (ahead := _between(it[1], boot)) < gap and abs(ahead) >= _FASTEST_BOOT]):
            return []  # The host booted within seconds, or with its clock behind.
        is_abrupt = is_intact and boot.host in self.unfiltered
        return [(number, _as_remark(line, LAST_LINE, abrupt=is_abrupt)) for number, line in lines[-LAST_LINES_QUOTED:]]


def _shutdown(final: list[tuple[int, Line]]) -> tuple[int, Line] | None:
    """Return the first of a boot's final lines that shows a shutdown."""
    texts = [f"{line.entry.subsystem}: {line.entry.text}" for _, line in final]
    has_logout = any(map(_LOGOUT.match, texts))
    for line, text in zip(final, texts, strict=True):
        if _SHUTDOWN.match(text) or (_SHUTDOWN_OR_LOGOUT.match(text) and not has_logout):
            return line
    return None


def _is_unfiltered(line: Line) -> bool:
    """A filter for the cluster's units or words lets through other programs' lines about them."""
    program, text = line.entry.subsystem, line.entry.text.lower()
    is_about_cluster = any(word in text for word in ("corosync", "pacemaker", "sbd", "fenc", "watchdog", "cluster", "kernel"))
    return (program == "systemd" or is_unrelated(program)) and not is_about_cluster


def _between(earlier: Line, later: Line) -> timedelta:
    """Return the interval between two lines, of which only one may have a time zone."""
    return later.entry.time.replace(tzinfo=None) - earlier.entry.time.replace(tzinfo=None)


def _as_remark(line: Line, name: str, **fields: bool) -> Line:
    """Any program may have written the line, so it is cut where a credential or a command line could follow."""
    text = cut(line.entry.text)
    return line._replace(entry=line.entry._replace(text=text, event=name, fields=fields))
