"""Runs each ring in its own process and session, so that no ring delays the faults of another."""

from __future__ import annotations

import multiprocessing
import os
import signal
import threading
from contextlib import suppress
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from pathlib import Path

from tests.compare import ring
from tests.compare.ring import Build, Outcome
from tests.compare.scenario import Ring, Scenario


class Workers:
    """Several threads may call ``run``."""

    def __init__(self, build: Build) -> None:
        self._build = build
        self._context = multiprocessing.get_context("forkserver")
        self._context.set_forkserver_preload([__name__])
        self._lock = threading.Lock()
        self._running: set[BaseProcess] = set()
        self._stopped = False

    def run(self, scenario: Scenario, logs: Path) -> dict[Ring, Outcome]:
        """Run all rings of the scenario concurrently, or in turn if it has no overrides."""
        batches = [scenario.rings()] if scenario.overrides else [[name] for name in scenario.rings()]
        return {name: outcome for rings in batches for name, outcome in self._run(scenario, rings, logs).items()}

    def _run(self, scenario: Scenario, rings: list[Ring], logs: Path) -> dict[Ring, Outcome]:
        started = {}
        with self._lock:
            if self._stopped:
                raise InterruptedError
            for name in rings:
                receiver, sender = self._context.Pipe(duplex=False)
                with sender:
                    process = self._context.Process(target=_work, args=(sender, scenario, name, self._build, logs))
                    process.start()
                self._running.add(process)
                started[name] = process, receiver
        return {name: self._collect(name, *worker) for name, worker in started.items()}

    def stop(self) -> None:
        """Make the running rings remove their labs, and start no more."""
        with self._lock:
            self._stopped = True
            for process in self._running:
                process.terminate()

    def _collect(self, name: Ring, process: BaseProcess, receiver: Connection) -> Outcome:
        outcome: Outcome | None = None
        with receiver, suppress(EOFError):
            outcome = receiver.recv()
        with self._lock:
            self._running.remove(process)
            process.join()
        return outcome or Outcome(None, [f"{name}: the ring's controller exited with status {process.exitcode}"], 0.0)


def _work(sender: Connection, scenario: Scenario, name: Ring, build: Build, logs: Path) -> None:
    os.setsid()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt):
        sender.send(ring.run(scenario, name, build, logs / name.name.lower()))
