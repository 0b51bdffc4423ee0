"""The startup checks of ``corosyncd -t``, which run after the configuration itself has been validated.

Each check uses the real startup code, or fails with the same message, and leaves nothing behind. A running daemon is not an
error: a changed file can be checked alongside it, and the resources that it holds (port, sockets, memory) are then skipped.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from coroipc.handshake import socket_address, socket_directory
from coroipc.server.listener import close_listener
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.daemon.children import persistent_counter
from corosyncd.daemon.children.engine_specs import UPSTREAM_ENGINES, engine_specs
from corosyncd.daemon.engine_process.engine_host import NoEngine, load_engine
from corosyncd.daemon.runtime.transports import open_transport
from corosyncd.daemon.startup import former_member, start_steps
from corosyncd.daemon.system.pid_lock import cannot_create, is_held
from corosyncd.daemon.system.start_error import EXIT_SERVICES, StartError
from corosyncd.engines.clients import Clients
from corosyncd.engines.host import EngineHost
from corosyncd.executive.executive import EXIT_SERVICE_REFUSED, refusal_text
from corosyncd.icmap.changes import KeyChange, Track
from corosyncd.icmap.rules import EXPECTED_VOTES_BARRIER
from corosyncd.icmap.values import NO_VALUE, uint32
from corosyncd.link.codec import TO_EXECUTIVE
from corosyncd.link.frame_writer import FrameWriter
from corosyncd.link.frames import Frame, decode
from corosyncd.link.messages import KeysChanged, Refused, ToExecutive
from corosyncd.totem.events import NO_RING

VALIDATING_ENGINES = ("votequorum", "quorum")
"""The engines that validate the configuration when they start. Others are not started: wd, for example, would open its device."""


class Preflight:
    """A dry run of startup."""

    def __init__(self, outcome: LoadedConfiguration, lock_file: Path | None) -> None:
        """``outcome`` has no errors."""
        assert outcome.local is not None
        self._outcome = outcome
        self._settings = outcome.settings
        self._node_id = outcome.local.node_id
        self._pid_file = start_steps.pid_file(outcome.settings, lock_file)

    def refusals(self) -> list[tuple[str, int]]:
        """Return the message and exit status of every failure that would abort startup, in startup order."""
        found = []
        own_steps = (self._check_example, self._check_folders, self._check_numbers, self._check_sockets, self._check_engines)
        for step in (start_steps.check_system_calls, *own_steps):
            try:
                step()
            except start_steps.START_FAILURES as error:
                found.append(start_steps.start_failed(error))
        return found

    def _check_example(self) -> None:
        former_member.refuse_example(self._settings, self._node_id)

    def _check_folders(self) -> None:
        start_steps.prepare_folders(self._settings, _could_make)
        try:
            if self._pid_file.parent.exists():  # A missing directory is not an error, since startup creates it.
                _could_write(self._pid_file)
        except OSError as error:
            raise cannot_create(self._pid_file, error) from error

    def _check_numbers(self) -> None:
        persistent_counter.ring_sequence(Path.cwd(), self._node_id).read()
        if start_steps.tracks_expected_votes(self._outcome):
            persistent_counter.highest_expected_votes(Path.cwd()).read()

    def _check_sockets(self) -> None:
        if is_held(self._pid_file):
            return
        specs = engine_specs(self._settings)
        with ExitStack() as stack:
            for spec in specs:
                if spec.serves_clients:
                    self._check_socket(spec.name, stack)
        start_steps.check_shared_memory(specs, self._settings)
        open_transport(self._outcome).transport.close()

    def _check_socket(self, name: str, stack: ExitStack) -> None:
        """Check an engine's socket. For a file system socket, check only the directory, to avoid replacing a live socket."""
        directory, instance = socket_directory(self._settings["socket_dir"] or None), self._settings["instance"]
        if directory is None:
            stack.callback(close_listener, start_steps.listen(name, self._settings))
            return
        try:
            _could_write(Path(os.fsdecode(socket_address(name, instance or None, directory))))
        except (OSError, ValueError) as error:
            raise start_steps.no_socket(name, instance, error) from error

    def _check_engines(self) -> None:
        """Start the engines that validate the configuration, discarding all their output except a refusal."""
        keys = list(self._outcome.keys)
        if start_steps.tracks_expected_votes(self._outcome):
            keys.append((EXPECTED_VOTES_BARRIER, uint32(persistent_counter.highest_expected_votes(Path.cwd()).read() or 0)))
        for spec in engine_specs(self._settings):
            if spec in UPSTREAM_ENGINES and spec.name not in VALIDATING_ENGINES:
                continue
            try:
                engine = load_engine(spec.path)
            except NoEngine as error:
                raise StartError(str(error), EXIT_SERVICES) from error
            if spec.name in VALIDATING_ENGINES:
                writer = FrameWriter(TO_EXECUTIVE)
                host = EngineHost(engine, self._node_id, None, writer, Clients(), lambda _event: None)
                added = [KeyChange(Track.ADD, key, value, NO_VALUE) for key, value in keys]
                host.receive(Frame(NO_RING, [KeysChanged(0, added)]))
                for message in _sent(writer):
                    if isinstance(message, Refused):
                        raise StartError(refusal_text(engine.description.load_name, message.reason), EXIT_SERVICE_REFUSED)


def _sent(writer: FrameWriter) -> Iterator[ToExecutive]:
    """Yield the messages that an engine has queued for the executive."""
    writer.seal()
    while (pieces := writer.head()) is not None:
        yield from decode(b"".join(pieces), TO_EXECUTIVE).messages
        writer.pop()


def _could_make(folder: Path) -> None:
    """Raise the OSError that creating a directory and its parents would raise, if any."""
    if folder.is_dir():
        return
    if os.path.lexists(folder):
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST))
    existing = next(parent for parent in folder.parents if os.path.lexists(parent))
    _could_write(existing / folder.name)


def _could_write(file: Path) -> None:
    """Raise the OSError that opening or creating a file for writing would raise, if any."""
    try:
        if os.path.lexists(file):
            os.close(os.open(file, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC))
        else:
            os.close(os.open(file.parent, os.O_TMPFILE | os.O_WRONLY | os.O_CLOEXEC, 0o600))
    except OSError as error:
        if error.errno not in (errno.EOPNOTSUPP, errno.ENXIO):  # O_TMPFILE is unsupported, or the path is a socket.
            raise
