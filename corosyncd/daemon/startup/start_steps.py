"""The steps of a start that can fail: ``Boot`` takes them, and ``preflight`` tries them without a start.

Each failure is one line for the operator and an exit status (docs/protocol/configuration.md §19.2).
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Final

from coroipc.liveness import is_dead
from coroipc.mapping import shortage
from coroipc.server import files, listener, shared_file
from coroipc.syscalls import memfd_create, pidfd_open
from corosyncd.config.problems import Outcome
from corosyncd.config.settings import DaemonSettings
from corosyncd.daemon.children.engine_specs import EngineSpec, uses_votequorum
from corosyncd.daemon.system.pid_lock import EXIT_RUNNING
from corosyncd.daemon.system.start_error import StartError
from corosyncd.icmap.rules import EXPECTED_VOTES_TRACKING_KEYS
from corosyncd.link import segments
from corosyncd.link.link import segment_bytes
from corosyncd.transport.datagrams import BindError

EXIT_SERVICES: Final = 13
EXIT_TOTEM: Final = 15
EXIT_STATE_DIRECTORY: Final = 16
SWEEP_SECONDS: Final = 1.0
"""Longest time that a start spends on each kind of leftover; the rest waits for the next start."""


START_FAILURES = (StartError, BindError)
"""What a start raises; see ``start_failed``."""


def start_failed(error: StartError | BindError) -> tuple[str, int]:
    """The line and the exit status of a start that failed."""
    return str(error), error.status if isinstance(error, StartError) else EXIT_TOTEM


def pid_file(settings: DaemonSettings, lock_file: Path | None) -> Path:
    """The lock file that the command line names, or else upstream's."""
    return lock_file or Path(settings["run_dir"]) / "corosync.pid"


def check_system_calls() -> None:
    """Try the system calls without which no engine can be started. Raises StartError."""
    for name, call in (("pidfd_open", partial(pidfd_open, os.getpid())), ("memfd_create", partial(memfd_create, "probe"))):
        try:
            os.close(call())
        except OSError as error:
            message = f"{name}(2) failed: {error.strerror}; Linux 5.3 or later is required, and a seccomp filter must allow it"
            raise StartError(message, EXIT_SERVICES) from error


def _make_folder(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)


def prepare_folders(settings: DaemonSettings, make: Callable[[Path], None] = _make_folder) -> None:
    """Make the folders that are missing, and work in the state directory. Raises StartError."""
    for name in ("state_dir", "run_dir", "log_dir"):
        folder = Path(settings[name])
        try:
            make(folder)
        except OSError as error:
            if name == "log_dir":
                continue  # only a log file there would miss it, and says so itself
            raise StartError(f"cannot create system.{name} {folder}: {error.strerror}", EXIT_STATE_DIRECTORY) from error
    try:
        os.chdir(settings["state_dir"])
    except OSError as error:
        message = f"Cannot chdir to state directory {settings['state_dir']}. {error.strerror}"
        raise StartError(message, EXIT_STATE_DIRECTORY) from error


def sweep_leftovers() -> None:
    """Remove what killed daemons and programs have left in /dev/shm: links, IPC folders and zero-copy buffers."""
    segments.sweep(seconds=SWEEP_SECONDS)
    files.sweep(is_dead, seconds=SWEEP_SECONDS)
    shared_file.sweep()


def tracks_expected_votes(outcome: Outcome) -> bool:
    """Whether the highest expected votes ever seen are stored for the next start."""
    return uses_votequorum(outcome.settings) and any(
        name in EXPECTED_VOTES_TRACKING_KEYS and value.python() for name, value in outcome.keys
    )


def listen(name: str, settings: DaemonSettings) -> socket.socket:
    """The socket at which clients of an engine connect. Raises StartError."""
    try:
        return listener.listen(name, instance=settings["instance"] or None, directory=settings["socket_dir"] or None)
    except (OSError, ValueError) as error:
        raise no_socket(name, settings["instance"], error) from error


def no_socket(name: str, instance: str, error: OSError | ValueError) -> StartError:
    """What the operator can do about an engine's socket that cannot be made."""
    where = name + (f" of instance {instance}" if instance else "")
    if isinstance(error, OSError) and error.errno == errno.EADDRINUSE:
        message = (
            f"Another Corosync instance is already running: the socket {where} is in use ({error.strerror}). Stop the other "
            "one, or give this one a different name with system.instance."
        )
        return StartError(message, EXIT_RUNNING)
    reason = error.strerror if isinstance(error, OSError) else str(error)
    return StartError(f"the socket {where} cannot be created: {reason}; correct system.socket_dir", EXIT_SERVICES)


def check_shared_memory(specs: Iterable[EngineSpec], settings: DaemonSettings) -> None:
    """Check once what would make every link fail later. Raises StartError."""
    needed = sum(segment_bytes(spec.ring_bytes) for spec in specs)
    room = os.statvfs(files.DEFAULT_DIRECTORY)
    if settings["link_semaphores"] == "posix" and room.f_bavail * room.f_frsize < needed:
        raise StartError(shortage("this node", needed), EXIT_SERVICES)
