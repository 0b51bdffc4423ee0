"""The ``logging`` keys of the map, parsed into one value that can be passed between processes.

Source: corosync.conf(5) "logging", docs/protocol/configuration.md §7 and §18.3.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePath
from typing import Any

from corosyncd.config.defaults import default_text
from corosyncd.icmap.values import Value
from corosyncd.log.levels import BY_WORD, FACILITIES, Priority

PREFIX = "logging."
SUBSYSTEM_PREFIX = "logger_subsys."
MAXIMUM_SUBSYSTEMS = 32
"""Maximum number of subsystems with their own settings, the same as upstream."""
ALWAYS_RECORDED = {"link_up": "KNET", "link_down": "KNET"}
"""The info-level events that the flight recorder keeps because they mark a fault or its end, mapped to their subsystems."""
NEVER_RECORDED = ("retransmit_list",)
"""The notices that the flight recorder omits, because on a lossy network they would displace the history."""

# Parsers for the keys' values. They raise KeyError for a value that is not allowed.
_SWITCH = {"yes": True, "on": True, "no": False, "off": False}.__getitem__
_ON_OFF = {"on": True, "off": False}.__getitem__
_PRIORITY: Callable[[str], Any] = lambda word: BY_WORD[word.lower()]  # noqa: E731 - one of a row of parsers
_DEBUG = {"off": 0, "on": int(Priority.DEBUG), "trace": int(Priority.TRACE)}.__getitem__

# Maps each key to its settings field and its parser.
_COMMON: dict[str, tuple[str, Callable[[str], Any]]] = {
    "to_file": ("to_logfile", _SWITCH),
    "to_logfile": ("to_logfile", _SWITCH),
    "logfile": ("logfile", str),
    "syslog_facility": ("syslog_facility", FACILITIES.__getitem__),
    "syslog_level": ("syslog_priority", _PRIORITY),
    "syslog_priority": ("syslog_priority", _PRIORITY),
    "logfile_priority": ("logfile_priority", _PRIORITY),
    "debug": ("debug", _DEBUG),
}
_GLOBAL: dict[str, tuple[str, Callable[[str], Any]]] = {
    "format": ("format", {"corosync": "corosync", "json": "json", "stock": "corosync"}.__getitem__),
    "timestamp": ("timestamp", {word: word for word in ("on", "off", "hires")}.__getitem__),
    "fileline": ("fileline", _ON_OFF),
    "function_name": ("function_name", _ON_OFF),
    "to_stderr": ("to_stderr", _SWITCH),
    "to_syslog": ("to_syslog", _SWITCH),
    "blackbox": ("blackbox", _ON_OFF),
}


def _default(key: str) -> Any:
    """Return the parsed default of a key of the logging section."""
    _field, parse = (_COMMON | _GLOBAL)[key]
    return parse(default_text(PREFIX + key))


@dataclass(frozen=True, slots=True)
class SubsystemSettings:
    """The log destinations and thresholds of one subsystem. Each priority is the least severe that is written."""

    to_logfile: bool = _default("to_logfile")
    logfile: str = ""
    syslog_facility: int = _default("syslog_facility")
    syslog_priority: int = _default("syslog_priority")
    logfile_priority: int = _default("logfile_priority")
    """Also applies to stderr."""
    debug: int = _default("debug")
    """0, Priority.DEBUG or Priority.TRACE. Enables that level on all targets, overriding their priorities."""

    def syslog_threshold(self) -> int:
        """Return the least severe priority that is sent to syslog."""
        return max(self.syslog_priority, self.debug)

    def file_threshold(self) -> int:
        """Return the least severe priority that is written to the log file and stderr."""
        return max(self.logfile_priority, self.debug)


@dataclass(frozen=True, slots=True)
class Settings:
    """The whole logging section."""

    format: str = _default("format")
    """``corosync`` or ``json``."""
    timestamp: str = _default("timestamp")
    """``on``, ``off`` or ``hires``."""
    fileline: bool = _default("fileline")
    function_name: bool = _default("function_name")
    to_stderr: bool = _default("to_stderr")
    to_syslog: bool = _default("to_syslog")
    blackbox: bool = _default("blackbox")
    """Whether the flight recorder runs."""
    state_directory: str = ""
    """The flight recorder's directory. If empty, the recorder is disabled."""
    base: SubsystemSettings = SubsystemSettings()
    subsystems: Mapping[str, SubsystemSettings] = field(default_factory=dict)

    def of(self, subsystem: str) -> SubsystemSettings:
        """Return a subsystem's own settings, or the defaults if it has none."""
        return self.subsystems.get(subsystem, self.base)

    @property
    def files(self) -> list[str]:
        """The log files that are written, sorted."""
        return sorted({own.logfile for own in (self.base, *self.subsystems.values()) if own.logfile and own.to_logfile})

    @property
    def recorded(self) -> int:
        """The least severe priority that the flight recorder keeps, or -1 if it is disabled."""
        return Priority.NOTICE if self.blackbox and self.state_directory else -1

    def records(self, event: str, priority: int) -> bool:
        """Return whether the flight recorder keeps an event."""
        return self.recorded >= 0 and (event in ALWAYS_RECORDED or (priority <= self.recorded and event not in NEVER_RECORDED))

    def threshold(self, subsystem: str) -> int:
        """Return the least severe priority that any target accepts from a subsystem, or -1 if none accepts any."""
        own = self.of(subsystem)
        to_file = own.file_threshold() if self.to_stderr or (own.to_logfile and own.logfile) else -1
        recorded = Priority.INFO if self.recorded >= 0 and subsystem in ALWAYS_RECORDED.values() else self.recorded
        return max(to_file, own.syslog_threshold() if self.to_syslog else -1, recorded)

    @classmethod
    def from_document(cls, document: Mapping[str, Any]) -> Settings:
        """Rebuild the settings from the output of ``asdict``. Raises TypeError or KeyError if it is malformed."""
        subsystems = {name: SubsystemSettings(**own) for name, own in document["subsystems"].items()}
        return cls(**{**document, "base": SubsystemSettings(**document["base"]), "subsystems": subsystems})


def from_keys(
    items: Iterable[tuple[str, Value]], log_directory: str = "", state_directory: str = ""
) -> tuple[Settings, list[str]]:
    """Return the settings from the map's ``logging.`` keys, and a warning for each invalid value.

    An invalid value is treated as absent, so that a client's mistake cannot silence the log. A relative logfile is resolved
    against ``log_directory`` or the working directory. The flight recorder writes to ``state_directory``.
    """
    complaints: list[str] = []
    top: dict[str, Any] = {"state_directory": state_directory}
    base: dict[str, Any] = {}
    subsystems: dict[str, dict[str, Any]] = {}
    for name, value in items:
        if not name.startswith(PREFIX):
            continue
        key = name[len(PREFIX) :]
        target, table = base, _COMMON
        if key.startswith(SUBSYSTEM_PREFIX):
            subsystem, _, key = key[len(SUBSYSTEM_PREFIX) :].rpartition(".")
            if not subsystem or key == "subsys":
                continue
            if subsystem not in subsystems and len(subsystems) == MAXIMUM_SUBSYSTEMS:
                complaints.append(f"{name} is ignored: {MAXIMUM_SUBSYSTEMS} subsystems already have their own settings")
                continue
            target = subsystems.setdefault(subsystem, {})
        elif key in _GLOBAL:
            target, table = top, _GLOBAL
        entry = table.get(key)
        if entry is None:
            continue
        try:
            target[entry[0]] = entry[1](str(value.python()))
        except KeyError:
            complaints.append(f"{name} is ignored: {str(value.python())[:80]!r} is not a valid value")
    common = _absolute(SubsystemSettings(**base), log_directory)
    own = {name: _absolute(replace(common, **fields), log_directory) for name, fields in subsystems.items()}
    return Settings(**top, base=common, subsystems=own), complaints


def without_foreign_files(
    items: Sequence[tuple[str, Value]], configured: Sequence[tuple[str, Value]], log_directory: str
) -> tuple[list[tuple[str, Value]], list[str]]:
    """Reset log file paths outside ``log_directory`` to their ``configured`` values. Return the keys and warnings.

    Engines can change the map, and must not make the log process append to a file of their choice.
    """
    keys, original = dict(items), dict(configured)
    complaints = []
    for name, value in items:
        if name.startswith(PREFIX) and name.endswith(".logfile") and value != original.get(name):
            path = os.path.abspath(os.path.join(log_directory, str(value.python())))
            if value.python() != "" and not PurePath(path).is_relative_to(log_directory):
                complaints.append(f"{name} is ignored: only the configuration file can name a log file outside {log_directory}")
                del keys[name]
                if name in original:
                    keys[name] = original[name]
    return list(keys.items()), complaints


def _absolute(settings: SubsystemSettings, directory: str) -> SubsystemSettings:
    """Make the log file's path absolute now, because the daemon changes its working directory later."""
    if not settings.logfile:
        return settings
    return replace(settings, logfile=os.path.abspath(os.path.join(directory, settings.logfile)))
