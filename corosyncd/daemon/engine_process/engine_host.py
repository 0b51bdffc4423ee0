"""The I/O of an engine process: the engine link to the executive, the client connections and the timer.

Each turn handles all pending input, then writes the client events, and only then writes to the engine link. Anything reported to
the executive is therefore already visible to the clients.
"""

from __future__ import annotations

import asyncio
import importlib
import socket
import time
from collections.abc import Sequence
from typing import Any, Final

from corosyncd.daemon.children.fork_server import EXIT_ENGINE_FAILED
from corosyncd.daemon.engine_process.ipc_clients import IpcClients
from corosyncd.daemon.engine_process.machine import LocalMachine
from corosyncd.daemon.system.engine_options import EngineOptions
from corosyncd.daemon.system.event_loop import new_event_loop
from corosyncd.daemon.system.life_cycle import crash, describe
from corosyncd.daemon.system.process import ignore_stop_signals
from corosyncd.engines.clients import Clients
from corosyncd.engines.engine import Engine
from corosyncd.engines.host import EngineHost
from corosyncd.link.frames import Frame
from corosyncd.link.link import LinkEnd
from corosyncd.link.loop import LinkLoop
from corosyncd.log.api import make_logger
from corosyncd.log.log_relay import LogWriter

_clock: Final = time.monotonic


class NoEngine(Exception):
    """A configured engine cannot be loaded. The message is a single line for the operator."""


def load_engine(path: str) -> type[Engine]:
    """Import and return the class ``module:Class``. Raises NoEngine, or any exception from importing the module."""
    module, _, name = path.partition(":")
    try:
        engine = getattr(importlib.import_module(module), name)
        if not (isinstance(engine, type) and issubclass(engine, Engine)):
            raise TypeError(f"{name} is not a service engine")
    except (ImportError, AttributeError, TypeError) as error:
        raise NoEngine(f"the engine {path} cannot be loaded ({error}); correct its import, or PYTHONPATH") from error
    return engine


class EngineDriver:
    """Drives an ``EngineHost`` with the real clock and file descriptors."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        options: EngineOptions,
        doorbell: socket.socket,
        log: socket.socket,
        listener: socket.socket | None = None,
        socket_channel: socket.socket | None = None,
    ) -> None:
        """Attach to the engine link and create the engine. Raises OSError, or any exception from the engine's constructor."""
        self._loop = loop
        self._log = LogWriter(log)
        self._turn_due = False
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at: float | None = None
        engine = load_engine(options.engine)
        end = LinkEnd.attach(options.link, doorbell)
        self._clients = Clients()
        if listener is not None and engine.description.requests:
            self._clients = IpcClients(loop, listener, engine.description, options, end.memory_note, self, socket_channel)
        writer, write = end.writer, self._log.write
        self.host = EngineHost(
            engine, options.node_id, options.saved_state, writer, self._clients, write, LocalMachine(options.system["run_dir"])
        )
        self._end = end
        self._link = LinkLoop(loop, end, self._frames, self.finish_turn, self._link_ended)
        self.host.write = self._write
        loop.set_exception_handler(self._loop_failed)
        self.host_now().hello()
        self.finish_turn()

    def host_now(self) -> EngineHost:
        """Return the host with its time updated. The caller must call ``finish_turn``."""
        self.host.at(_clock())
        return self.host

    def begin_turn(self) -> EngineHost:
        """Return the host with its time updated, and schedule ``finish_turn``."""
        if not self._turn_due:
            self._turn_due = True
            self._loop.call_soon(self.finish_turn)
        return self.host_now()

    def finish_turn(self) -> None:
        """Flush the client events, then the engine link, and re-arm the timer."""
        self._turn_due = False
        self._write()
        deadline = self.host.next_timer()
        if deadline != self._timer_at:
            self._timer_at = deadline
            if self._timer is not None:
                self._timer.cancel()
            self._timer = None
            if deadline is not None:
                delay = max(0.0, deadline - _clock())
                self._timer = self._loop.call_later(delay, self._timer_expired)

    def _write(self) -> None:
        self._clients.flush()
        self._link.flush()

    def close(self) -> None:
        """Close the engine link, and remove the connections' socket paths and shared memory.

        The executive or the fork server ends any remaining connections, together with the clients' other connections.
        """
        self._clients.abandon()
        self._link.close()
        self._end.close()

    def _frames(self, frames: list[Frame]) -> None:
        host = self.host_now()
        for frame in frames:
            host.receive(frame)

    def _timer_expired(self) -> None:
        self._timer = self._timer_at = None
        self.host_now().handle_timer()
        self.finish_turn()

    def _link_ended(self, _reason: str) -> None:
        """Stop the event loop, because the executive has closed the engine link or died."""
        self._loop.stop()

    def _loop_failed(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Exit after an exception outside a client request, since the engine's state can no longer be trusted.

        In a shared process the last engine logs the error for all of them, and the traceback identifies the culprit.
        """
        error = context.get("exception")
        crash(EXIT_ENGINE_FAILED, RuntimeError(context.get("message")) if error is None else error, self._log_crash)

    def _log_crash(self, error: BaseException) -> None:
        self.host.logger.crit("engine_crashed", exception=describe(error))


def run_engines(engines: Sequence[tuple[EngineOptions, Sequence[socket.socket]]]) -> int:
    """Run this process's engines until the executive closes an engine link, and return the exit status.

    Each engine is given as its options and its ``NewEngine.sockets``.
    """
    ignore_stop_signals()
    loop = new_event_loop()
    drivers = []
    try:
        for options, (doorbell, log, *for_clients) in engines:
            try:
                drivers.append(EngineDriver(loop, options, doorbell, log, *for_clients))
            except NoEngine as error:
                make_logger(LogWriter(log).write).crit("engine_not_found", engine=options.engine, reason=str(error))
                return EXIT_ENGINE_FAILED
            except Exception:
                if _has_ended(doorbell):
                    return 0  # The executive has aborted the startup and removed the shared memory.
                make_logger(LogWriter(log).write).crit("engine_start_failed", engine=options.engine, exc_info=True)
                return EXIT_ENGINE_FAILED
        loop.run_forever()
        for driver in drivers:
            driver.close()
        return 0
    finally:
        loop.close()


def _has_ended(doorbell: socket.socket) -> bool:
    """Whether the other end of a doorbell is closed and nothing is left to read."""
    try:
        return not doorbell.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except BlockingIOError:
        return False
    except ConnectionResetError:
        return True
