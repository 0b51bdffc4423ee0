"""The startup steps that can fail. ``Boot`` runs them, and ``preflight`` tests them without starting the node.

Each failure has a one-line message and an exit status (docs/protocol/configuration.md §19.2).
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
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.settings import DaemonSettings
from corosyncd.daemon.children.engine_specs import EngineSpec, uses_votequorum
from corosyncd.daemon.system.pid_lock import EXIT_RUNNING
from corosyncd.daemon.system.start_error import EXIT_SERVICES, StartError
from corosyncd.icmap.rules import EXPECTED_VOTES_TRACKING_KEYS
from corosyncd.link import segments
from corosyncd.link.link import segment_bytes
from corosyncd.transport.datagrams import BindError

EXIT_TOTEM: Final = 15
EXIT_STATE_DIRECTORY: Final = 16
SWEEP_SECONDS: Final = 1.0
"""The time limit for removing each kind of leftover file. The rest are removed at the next start."""


START_FAILURES = (StartError, BindError)
"""The exceptions that startup can raise; see ``start_failed``."""


def start_failed(error: StartError | BindError) -> tuple[str, int]:
    """Return the message and exit status for a startup failure."""
    return str(error), error.status if isinstance(error, StartError) else EXIT_TOTEM


def pid_file(settings: DaemonSettings, lock_file: Path | None) -> Path:
    """Return the lock file given on the command line, or upstream's default."""
    return lock_file or Path(settings["run_dir"]) / "corosync.pid"


def check_system_calls() -> None:
    """Check that the system calls needed to start engines are available. Raises StartError."""
    for name, call in (("pidfd_open", partial(pidfd_open, os.getpid())), ("memfd_create", partial(memfd_create, "probe"))):
        try:
            os.close(call())
        except OSError as error:
            message = f"{name}(2) failed: {error.strerror}; Linux 5.3 or later is required, and a seccomp filter must allow it"
            raise StartError(message, EXIT_SERVICES) from error


def _make_folder(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)


def prepare_folders(settings: DaemonSettings, make: Callable[[Path], None] = _make_folder) -> None:
    """Create any missing directories, and change to the state directory. Raises StartError."""
    for name in ("state_dir", "run_dir", "log_dir"):
        folder = Path(settings[name])
        try:
            make(folder)
        except OSError as error:
            if name == "log_dir":
                continue  # Only log files need this directory, and they report their own errors.
            raise StartError(f"cannot create system.{name} {folder}: {error.strerror}", EXIT_STATE_DIRECTORY) from error
    try:
        os.chdir(settings["state_dir"])
    except OSError as error:
        message = f"Cannot chdir to state directory {settings['state_dir']}. {error.strerror}"
        raise StartError(message, EXIT_STATE_DIRECTORY) from error


def sweep_leftovers() -> None:
    """Remove the engine links, IPC directories and zero-copy buffers that killed processes have left in /dev/shm."""
    segments.sweep(seconds=SWEEP_SECONDS)
    files.sweep(is_dead, seconds=SWEEP_SECONDS)
    shared_file.sweep()


def tracks_expected_votes(outcome: LoadedConfiguration) -> bool:
    """Whether the highest expected votes ever seen are stored for the next start."""
    return uses_votequorum(outcome.settings) and any(
        name in EXPECTED_VOTES_TRACKING_KEYS and value.python() for name, value in outcome.keys
    )


def listen(name: str, settings: DaemonSettings) -> socket.socket:
    """Create an engine's listening socket. Raises StartError."""
    try:
        return listener.listen(name, instance=settings["instance"] or None, directory=settings["socket_dir"] or None)
    except (OSError, ValueError) as error:
        raise no_socket(name, settings["instance"], error) from error


def no_socket(name: str, instance: str, error: OSError | ValueError) -> StartError:
    """Return the error, with advice for the operator, for an engine socket that cannot be created."""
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
    """Check up front that /dev/shm has room for all engine links. Raises StartError."""
    room = os.statvfs(files.DEFAULT_DIRECTORY)
    needed = sum(segment_bytes(spec.ring_bytes) + 2 * room.f_frsize for spec in specs)  # Each semaphore takes one block.
    if settings["system"]["link_semaphores"] == "posix" and room.f_bavail * room.f_frsize < needed:
        raise StartError(shortage("this node", needed), EXIT_SERVICES)
