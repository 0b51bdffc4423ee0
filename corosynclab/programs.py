"""The applications that a lab runs: their output, and their workers."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, Final

from corosynclab.processes import family
from corosynclab.waiting import wait_until

_CHUNK: Final = 65536
TAIL_BYTES: Final = 65536
"""How much of a program's output is searched for its last lines."""
OUTPUT_LIMIT: Final = 64 << 20
"""The most bytes of each stream that are kept until the test reads them."""


class Program:
    """A process in a process group of its own. Whatever it writes to a pipe is also kept in a file."""

    def __init__(
        self,
        title: str,
        command: Sequence[str],
        environment: Mapping[str, str],
        files: Path,
        stdout: int | IO[str],
        stderr: int | IO[str],
    ) -> None:
        """``files`` is the path of those files, without a suffix."""
        self._title = title
        # setsid(1) creates the group itself, and would fork if it already led one.
        group = None if Path(title.partition(" ")[0]).name == "setsid" else 0
        self.process = subprocess.Popen(
            command, env=environment, stdin=subprocess.PIPE, stdout=stdout, stderr=stderr, text=True, process_group=group
        )
        streams = {".out": self.process.stdout, ".err": self.process.stderr}
        self._relays = [_Relay(stream, files.with_suffix(suffix)) for suffix, stream in streams.items() if stream is not None]

    def log(self, lines: int) -> list[str]:
        """Return a heading and the last lines of each stream that has any."""
        heading = f"--- {self._title[:100]!r} (pid {self.process.pid})"
        return [line for relay in self._relays if (tail := relay.tail(lines)) for line in (heading, *tail)]

    def end(self) -> None:
        """Kill the process and its workers, and wait until they are gone."""
        pid = self.process.pid
        is_reused = self.process.returncode is not None and Path(f"/proc/{pid}").exists()
        try:
            wait_until(lambda: is_reused or not _kill(family(pid)), f"process {pid} and its workers to exit")
            self.process.wait()
        finally:
            for relay in self._relays:
                relay.close()
            for stream in (self.process.stdin, self.process.stdout, self.process.stderr):
                with contextlib.suppress(OSError):  # Closing stdin flushes it.
                    if stream is not None:
                        stream.close()


def _kill(pids: set[int]) -> set[int]:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return pids


class _Relay:
    """Drains a program's pipe into a file, and feeds ``stream`` from that file as fast as the test reads it.

    The program thus never blocks, and ``stream`` is still a pipe, which ``select`` and ``communicate`` need. The file is a
    ring of ``OUTPUT_LIMIT`` bytes. A test that falls further behind reads a line that says how much it has missed.
    """

    def __init__(self, stream: IO[str], path: Path) -> None:
        self._path, self._stored = path, 0
        file, source = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600), os.dup(stream.fileno())
        reader, sink = os.pipe()
        os.dup2(reader, stream.fileno(), inheritable=False)
        os.close(reader)
        os.set_blocking(sink, False)
        self._stop = os.eventfd(0)
        self._thread = threading.Thread(target=self._run, args=(source, file, sink), name="corosynclab-output", daemon=True)
        self._thread.start()

    def tail(self, lines: int) -> list[str]:
        end = self._stored
        with self._path.open("rb") as file:
            return _read_ring(file.fileno(), max(end - TAIL_BYTES, 0), end).decode(errors="replace").splitlines()[-lines:]

    def close(self) -> None:
        os.eventfd_write(self._stop, 1)
        self._thread.join()
        os.close(self._stop)

    def _run(self, source: int, file: int, sink: int) -> None:
        passed = 0
        at_end = False
        try:
            while (has_backlog := passed < self._stored) or not at_end:
                poll = select.poll()
                poll.register(self._stop, select.POLLIN)
                if not at_end:
                    poll.register(source, select.POLLIN)
                if has_backlog:
                    poll.register(sink, select.POLLOUT)
                ready = dict(poll.poll())
                if self._stop in ready:
                    return
                if source in ready:
                    offset = self._stored % OUTPUT_LIMIT
                    data = os.read(source, min(_CHUNK, OUTPUT_LIMIT - offset))
                    self._stored, at_end = self._stored + os.pwrite(file, data, offset), not data
                if sink in ready:
                    passed = self._pass_on(file, sink, passed)
        except BrokenPipeError:
            pass  # The test has closed its end, so close the program's too.
        finally:
            for descriptor in (source, file, sink):
                os.close(descriptor)

    def _pass_on(self, file: int, sink: int, passed: int) -> int:
        """Write to the test's pipe from this position of the output, and return the next one."""
        if self._stored - passed <= OUTPUT_LIMIT:
            return passed + os.write(sink, _read_ring(file, passed, min(passed + _CHUNK, self._stored)))
        resumed = self._stored - OUTPUT_LIMIT // 2
        resumed += _read_ring(file, resumed, resumed + _CHUNK).find(b"\n") + 1
        os.write(sink, b"\n[corosynclab: %d bytes of unread output were dropped]\n" % (resumed - passed))
        return resumed


def _read_ring(file: int, start: int, end: int) -> bytes:
    offset = start % OUTPUT_LIMIT
    data = os.pread(file, min(end - start, OUTPUT_LIMIT - offset), offset)
    return data + os.pread(file, end - start - len(data), 0)
