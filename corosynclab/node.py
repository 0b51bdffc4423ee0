"""One node of a lab: its files, its daemon's life, and what its services tell."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import IO, Any, Final, Protocol, TypeVar

import corosyncd
from coroipc.errors import CorosyncError, LibraryError, TryAgain
from coroipc.syscalls import pidfd_open
from corosynclab import processes
from corosynclab.faults import Faults
from corosynclab.loopback import Loopback
from corosynclab.namespaces import Namespaces
from corosynclab.processes import remove_shared_files
from corosynclab.waiting import DEADLINE, LabError, execute, wait_until
from libquorum import Quorum, QuorumNotification, Track

T = TypeVar("T")

PACKAGES: Final = Path(corosyncd.__path__[0]).resolve().parent
"""Where the packages of this corosyncd are; programs on a node find them before all others, unless the lab has another place."""
LOG_LINES: Final = 60


class NodeOwner(Protocol):
    """What a node needs from its ``Lab``."""

    name: str
    folder: Path
    packages: Path
    network: Loopback | Namespaces

    def logs(self) -> str: ...


class Node:
    """Made by a ``Lab``, as ``lab[NUMBER]``; the number is the node id too. Nothing runs before ``start``."""

    def __init__(self, lab: NodeOwner, number: int, *, upstream: bool) -> None:
        """``upstream``: it runs the distribution's corosync."""
        self.lab = lab
        self.number = number
        self.upstream = upstream
        self.address = lab.network.addresses(number)[0]
        self.instance = lab.network.instance(number)
        """The name by which programs choose this daemon among several; ``connect`` and ``popen`` pass it on."""
        self.folder = lab.folder / f"node{number}"
        self.file = self.folder / "etc" / ("corosync.conf" if upstream else "corosync.yaml")
        """The configuration."""
        self.key_file = self.folder / "etc" / "authkey"
        self.output = self.folder / "log" / "output"
        """Everything that the daemon writes."""
        self.state = self.folder / "lib"
        self.run_dir = self.folder / "run"
        self.process: subprocess.Popen[bytes] | None = None
        """The daemon's first process, the executive; None while none runs."""
        self.pids: set[int] = set()
        """Every process of this node that was ever seen."""
        for folder in (self.file.parent, self.output.parent, self.state, self.run_dir):
            folder.mkdir(parents=True, exist_ok=True)
        self._programs: list[subprocess.Popen[str]] = []
        self._notice_address = f"corosynclab/{lab.name}/{number}"
        with lab.network.inside(number):
            self._notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._notices.setblocking(False)
        try:
            self._notices.bind(f"\0{self._notice_address}")
        except OSError as error:
            raise LabError(f"a lab with the name {lab.name!r} already exists") from error
        self._synchronised = False

    # The daemon's life

    def command(self, *options: str) -> list[str]:
        """The command line of this node's daemon."""
        if self.upstream:
            return ["corosync", *options]
        return [sys.executable, "-m", "corosyncd.daemon", "-c", str(self.file), *options]

    def environment(self) -> dict[str, str]:
        """What programs run with, so that they find the packages and this node's daemon."""
        paths = [str(self.lab.packages), *filter(None, [os.environ.get("PYTHONPATH")])]
        own = {"PYTHONPATH": os.pathsep.join(paths)} | ({"COROSYNC_INSTANCE": self.instance} if self.instance else {})
        return os.environ | own

    def start(self) -> None:
        """Start the daemon; does not wait for it. Raises LabError where it runs already."""
        if self.process is not None:
            raise LabError(f"node {self.number} is already running")
        self.forget_readiness()
        self._synchronised = False
        # Upstream's daemon would stand still where nobody reads its notices.
        # A file that cannot be parsed names no state directory, and the refused start must not be recorded in the host's.
        own = {} if self.upstream else {"NOTIFY_SOCKET": f"@{self._notice_address}", "STATE_DIRECTORY": str(self.state)}
        with self.output.open("ab") as output:
            self.process = subprocess.Popen(
                self.lab.network.enter(self.number, self.command("-f"), self.folder),
                cwd=self.folder,
                env=self.environment() | own,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,  # A terminal's Ctrl-C is for whoever keeps the lab.
            )
        self.pids.add(self.process.pid)
        self.lab.network.started(self.number, self.process)

    def signal(self, number: int) -> None:
        """Send a signal to the executive. Raises LabError where none runs."""
        self._running().send_signal(number)

    def wait_end(self) -> int:
        """Until the daemon has ended with all its processes: its exit status, or minus the signal's number."""
        process = self._running()
        self.processes()
        try:
            status = process.wait(DEADLINE)
        except subprocess.TimeoutExpired:
            raise LabError(f"node {self.number} did not exit\n{self.log()}") from None
        self.process = None
        if self.upstream:
            remove_shared_files(process.pid)
        wait_until(lambda: not self.processes(), f"the end of node {self.number}'s processes", self.log)
        return status

    def stop(self) -> int:
        """An orderly stop, as the init system asks for it; the exit status."""
        self.signal(signal.SIGTERM)
        return self.wait_end()

    def kill(self) -> int:
        """SIGKILL to the executive, and the others exit with it; the fork server sends the exit notice."""
        self.signal(signal.SIGKILL)
        return self.wait_end()

    def check_alive(self) -> None:
        """Raises LabError with the log where the daemon has ended by itself."""
        if (status := self._running().poll()) is not None:
            raise LabError(f"node {self.number}: the daemon exited with status {status}\n{self.log()}")

    def _running(self) -> subprocess.Popen[bytes]:
        if self.process is None:
            raise LabError(f"node {self.number} is not running")
        return self.process

    def processes(self) -> dict[int, str]:
        """The daemon's processes: pid and role, such as ``cpg`` for the engine of that name."""
        found = processes.working_in(self.folder)
        if self.upstream and self.process is not None:
            found[self.process.pid] = "corosync"  # The only one, and it works elsewhere.
        self.pids |= found.keys()
        return found

    def pid_of(self, role: str) -> int:
        """The pid of the process with that role. Waits for it."""

        def probe() -> list[int]:
            self.check_alive()
            return [pid for pid, title in self.processes().items() if title == role]

        return wait_until(probe, f"process {role} of node {self.number}", self.log)[0]

    # What it writes

    def written(self) -> str:
        """Everything that the daemon has written."""
        return self.output.read_text(errors="replace") if self.output.exists() else ""

    def logged(self, text: str) -> int:
        """How often a text stands in the log now. Another process writes it, a little late: see ``wait_logged``."""
        return self.written().count(text)

    def wait_logged(self, text: str, count: int = 1) -> None:
        """Until a text stands in the log so often."""
        wait_until(lambda: self.logged(text) >= count, f"{text!r} in the log of node {self.number}", self.log)

    def log(self, lines: int = LOG_LINES) -> str:
        """The end of what the daemon has written, for error texts."""
        return "\n".join([f"--- node {self.number} ({self.processes() or 'not running'})", *self.written().splitlines()[-lines:]])

    # Programs

    def popen(
        self, *command: str | Path, stdout: int | IO[str] = subprocess.PIPE, stderr: int | IO[str] = subprocess.STDOUT
    ) -> subprocess.Popen[str]:
        """Start a program, whose libraries reach this node's daemon by themselves; it is killed with the lab at the latest."""
        program = subprocess.Popen(
            self.lab.network.enter(self.number, list(map(str, command)), Path.cwd()),
            env=self.environment(),
            stdin=subprocess.PIPE,
            stdout=stdout,
            stderr=stderr,
            text=True,
        )
        self._programs.append(program)
        self.pids.add(program.pid)
        return program

    def network(self) -> AbstractContextManager[None]:
        """Sockets that this thread makes inside the block belong to the node's network, and stay there afterwards."""
        return self.lab.network.inside(self.number)

    def run(self, *command: str | Path, check: bool = True, timeout: float = DEADLINE) -> subprocess.CompletedProcess[str]:
        """Run a program as ``popen`` does, to its end; LabError where it fails and ``check`` is true."""
        words = list(map(str, command))
        return execute(
            *self.lab.network.enter(self.number, words, Path.cwd()), env=self.environment(), check=check, timeout=timeout
        )

    def poll(self, command: Sequence[str], accept: Callable[[str], T], what: str) -> T:
        """Run a program until ``accept`` likes its output, and return what that said."""

        def probe() -> T:
            self.check_alive()
            return accept(self.run(*command, check=False).stdout)

        return wait_until(probe, f"node {self.number}: {what}", self.log)

    def connect(self, library: Callable[..., T], *arguments: Any, **named: Any) -> T:
        """A connection of this process: ``node.connect(Cpg)``. While the daemon starts or synchronises it is asked again."""

        def probe() -> T | None:
            self.check_alive()
            with self.network():
                try:
                    return library(*arguments, instance=self.instance, **named)
                except TryAgain:
                    return None
                except LibraryError:
                    if self.has_synchronised():
                        raise
                    return None  # It does not listen yet.

        connection = wait_until(probe, f"a connection to node {self.number}", self.lab.logs)
        assert connection is not None
        return connection

    # Events

    def forget_readiness(self) -> None:
        """What was completed until now does not count in ``wait_ready``."""
        while self._next_notice() is not None:
            pass

    def wait_ready(self) -> None:
        """Until a synchronisation is completed: one since the start, since ``forget_readiness``, or since the last call."""
        deadline = time.monotonic() + DEADLINE
        end = pidfd_open(self._running().pid)
        try:
            while self._next_notice() != b"READY=1":
                ready = select.select([self._notices.fileno(), end], [], [], max(0.0, deadline - time.monotonic()))[0]
                if not ready:
                    raise LabError(f"node {self.number} is not ready\n{self.lab.logs()}")
                if self._notices.fileno() not in ready:
                    self.check_alive()
        finally:
            os.close(end)

    def _next_notice(self) -> bytes | None:
        """What the daemon has told the init system, or None."""
        try:
            notice = self._notices.recv(4096)
        except BlockingIOError:
            return None
        self._synchronised |= notice == b"READY=1"
        return notice

    def has_synchronised(self) -> bool:
        """Whether the daemon has ever let programs in; does not consume what ``wait_ready`` waits for."""
        with contextlib.suppress(BlockingIOError):
            return self._synchronised or self._notices.recv(4096, socket.MSG_PEEK) == b"READY=1"
        return False

    @contextlib.contextmanager
    def quorum(self) -> Iterator[Quorum]:
        """A quorum connection that tracks changes, beginning with the present state."""
        with self.connect(Quorum) as quorum:
            quorum.trackstart(Track.CURRENT | Track.CHANGES)
            yield quorum

    def membership(self) -> QuorumNotification | None:
        """What the quorum service says now; None where it does not answer."""
        with contextlib.suppress(CorosyncError), self.network(), Quorum(instance=self.instance, timeout=DEADLINE) as quorum:
            quorum.trackstart(Track.CURRENT)
            return next((event for event in quorum.events(DEADLINE) if isinstance(event, QuorumNotification)), None)
        return None

    def wait_members(self, members: Collection[int], *, quorate: bool | None = None) -> QuorumNotification:
        """Until the quorum service tells its programs of exactly these members (and of quorum, or of none)."""
        with self.quorum() as quorum:
            return self.next_membership(quorum, members, quorate=quorate)

    def next_membership(self, quorum: Quorum, members: Collection[int], *, quorate: bool | None = None) -> QuorumNotification:
        """As ``wait_members``, on a connection that tracks already."""
        deadline = time.monotonic() + DEADLINE
        last = None
        try:
            while (remaining := deadline - time.monotonic()) > 0:
                event = quorum.next_event(remaining)
                if isinstance(event, QuorumNotification):
                    last = event
                    if set(event.members) == set(members) and quorate in (None, event.quorate):
                        return event
        except CorosyncError as error:
            raise LabError(f"node {self.number}: {error}\n{self.lab.logs()}") from error
        raise LabError(f"node {self.number}: expected members {sorted(members)}, got {last}\n{self.lab.logs()}")

    @property
    def faults(self) -> Faults:
        """What can be wrong with its network. Raises LabError on loopback, which is everybody's."""
        if isinstance(self.lab.network, Namespaces):
            return Faults(self, self.lab.network)
        raise LabError("only a node with its own network namespace can have these faults: Lab(namespaces=True)")

    # Its end

    def end_programs(self) -> None:
        """Kill what ``popen`` has started."""
        for program in self._programs:
            program.kill()
            program.communicate()

    def discard(self) -> None:
        """End whatever is left of the daemon, without manners."""
        for pid in self.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        if self.process is not None:
            self.process.kill()
            self.process.wait(DEADLINE)
            if self.upstream:
                remove_shared_files(self.process.pid)
            self.process = None
        self._notices.close()
