"""Gives each simulated process its own environment variables, working directory, umask, locale and interpreter settings.

The real process has one of each. What a simulated process changes is therefore put in place for its turns only. What the test
itself changes applies to all of its processes, until it ends.
"""

from __future__ import annotations

import locale
import os
import socket
import sys
import threading
import time
import weakref
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, NamedTuple

from corosyncsim.applications.redirect import Replacement
from corosyncsim.applications.sandbox import is_restricted, simulating, this_thread


@dataclass(frozen=True, eq=False)
class Setting:
    """How to read and write one value of the real process. It is hashed by identity, as a redirected function's hash changes."""

    get: Callable[[], Any]
    set: Callable[[Any], object]


class Settings:
    """The settings that one process has changed, each with the value that is not in place at present."""

    def __init__(self) -> None:
        self._saved: dict[Setting | Variable, object] = {}

    def save(self, settings: Iterable[Setting | Variable]) -> None:
        """Record the values from before the process's first change."""
        with simulating(None):
            self._saved |= {each: each.get() for each in settings if each not in self._saved}

    def swap(self) -> None:
        """Exchange the process's values with those of its surroundings."""
        if self._saved:
            with simulating(None):
                for setting, value in self._saved.items():
                    self._saved[setting] = setting.get()
                    setting.set(value)

    def clear(self) -> None:
        self._saved.clear()


class Variable(NamedTuple):
    """An environment variable, whose value is None while it is not set."""

    name: str

    def get(self) -> str | None:
        return os.environ.get(self.name)

    def set(self, value: Any) -> None:
        if value is not None:
            os.environ[self.name] = value
        elif os.environ.pop(self.name, None) is None and self.name and "=" not in self.name:
            os.unsetenv(self.name)  # putenv() bypasses os.environ.
        if self.name == "TZ":
            time.tzset()


class _WorkingDirectory:
    """The current directory. A descriptor still refers to it after it has been renamed or removed."""

    def __init__(self) -> None:
        self.descriptor = os.open(".", os.O_PATH)
        weakref.finalize(self, os.close, self.descriptor)


def _umask() -> int:
    os.umask(mask := os.umask(0o077))
    return mask


def _changing(affected: Callable[..., Iterable[Setting | Variable]]) -> Replacement:
    """Return a replacement for a call. ``affected`` takes its positional arguments, and returns the settings that it changes."""

    def call(loop: Any, real: Callable[..., object], *arguments: object, **keywords: object) -> object:
        if is_restricted():
            loop.active.settings.save(affected(*arguments))
        return real(*arguments, **keywords)

    return call


def _setter(setting: Setting, *, per_thread: bool = False) -> Replacement:
    return _changing(lambda *unused: [] if per_thread and this_thread.worker else [setting])


def _of_sys(setter: str) -> Setting:
    return Setting(getattr(sys, setter.replace("set", "get", 1)), getattr(sys, setter))


def _attribute(owner: object, name: str) -> Setting:
    return Setting(partial(getattr, owner, name), partial(setattr, owner, name))


RECURSION_LIMIT: Final = _of_sys("setrecursionlimit")
_LOCALE: Final = Setting(partial(locale.setlocale, locale.LC_ALL), partial(locale.setlocale, locale.LC_ALL))
ASSIGNED: Final = [
    *(_attribute(sys, name) for name in ("stdin", "stdout", "stderr")),
    *(_attribute(sys, name) for name in ("excepthook", "unraisablehook", "displayhook", "breakpointhook")),
    _attribute(threading, "excepthook"),
]
"""These are changed without a call, so the processes share them. They are restored after the test."""
_OF_THE_INTERPRETER: Final = (
    "setrecursionlimit setswitchinterval setdlopenflags set_int_max_str_digits set_lazy_imports set_lazy_imports_filter"
)
_OF_THE_THREAD: Final = "settrace setprofile set_coroutine_origin_tracking_depth"
REPLACEMENTS: Final[dict[str, Replacement]] = {
    **dict.fromkeys(("os.putenv", "os.unsetenv"), _changing(lambda name, *value: [Variable(os.fsdecode(name))])),
    "os._clearenv": _changing(lambda: map(Variable, os.environ)),
    **dict.fromkeys(("os.chdir", "os.fchdir"), _setter(Setting(_WorkingDirectory, lambda saved: os.chdir(saved.descriptor)))),
    "_locale.setlocale": _changing(lambda category, name=None: [] if name is None else [_LOCALE]),
    "_socket.setdefaulttimeout": _setter(Setting(socket.getdefaulttimeout, socket.setdefaulttimeout)),
    "os.umask": _setter(Setting(_umask, os.umask)),
    **{f"sys.{name}": _setter(_of_sys(name)) for name in _OF_THE_INTERPRETER.split() if hasattr(sys, name)},
    **{f"sys.{name}": _setter(_of_sys(name), per_thread=True) for name in _OF_THE_THREAD.split()},
}
