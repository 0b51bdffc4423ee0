"""The cluster-wide lock: an flock(2) on every participating host, held by a shell that lives as long as the command's connection.

It needs neither a daemon nor corosyncctl on the hosts. Only root can open the lock file, which contains the holder's name and
token. The agent checks that token before each step, so a step that arrives after the lock has changed hands does nothing. A
running step locks a second file, so that the next holder of the cluster lock waits for the step to finish.
"""

from __future__ import annotations

import fcntl
import os
import secrets
import shlex
import socket
import sys
import threading
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from corosyncctl.agent.protocol import Proof
from corosyncctl.cluster.restart_record import LOCK_FILE
from corosyncctl.ssh import Reply, Session, Ssh, TargetHost
from corosyncctl.tool import Failed, listed, printable
from corosyncd.config import source

STEP_FILE: Final = ".corosyncctl.step"
LEASE_SECONDS: Final = 30
"""Seconds without a heartbeat after which a host releases the lock. It allows twice as long for the first heartbeat."""
LOST_SECONDS: Final = 20.0
"""Seconds without a reply after which the holder considers the lock lost. This is before the host can have released it."""
HEARTBEAT_SECONDS: Final = 3.0
WAIT_SECONDS: Final = 5
"""Seconds to wait for another command to release the lock, since that command may have just exited."""
_BUSY: Final = "the cluster is being changed by "
_SCRIPT: Final = "; ".join(
    (
        'set -e; folder=$1 token=$2 holder=$3 wait=$4 lease=$5; mkdir -p "$folder"; cd "$folder"; umask 077',
        'for tool in flock timeout; do command -v $tool > /dev/null || { echo "install $tool there" >&2; exit 1; }; done',
        f"exec 9>> {LOCK_FILE}",
        f'flock -n 9 || {{ test $wait -gt 0 && timeout $wait flock 9; }} || {{ other=$(cut -s -d" " -f2- {LOCK_FILE}); '
        f'echo "{_BUSY}${{other:-another command}}" >&2; exit 1; }}',
        f'trap "true > {LOCK_FILE}" EXIT; echo "$token $holder" > {LOCK_FILE}',
        f"timeout $lease flock {STEP_FILE} true 9>&- || "
        '{ echo "a step of an interrupted command is still running; try again later" >&2; exit 1; }',
        'echo "$token:locked"; limit=$((2 * lease))',
        'while timeout $limit sh -c "read line" 9>&-; do echo; limit=$lease; done',
    )
)


def _lock_folder(config: str) -> str:
    """Return the directory of the lock files, which is the one that contains the configuration file."""
    return os.path.dirname(source.choose(config)[0]) or "."


class ClusterLock:
    """The cluster lock, as held by one command.

    It excludes other commands only if their sets of hosts overlap, which ``guard.vote_change`` ensures.
    """

    def __init__(self, ssh: Ssh, config: str) -> None:
        """Initialise the lock without contacting any host."""
        self._ssh = ssh
        self._folder = _lock_folder(config)
        self._token = secrets.token_hex(16)
        self._sessions: dict[TargetHost, Session] = {}
        self._heard: dict[TargetHost, float] = {}
        self._lost: set[TargetHost] = set()
        self._mutex = threading.Lock()
        self._released = threading.Event()
        self.essential: TargetHost | None = None
        """If set, the only host on which the lock must still be held."""

    def acquire(self, hosts: Collection[TargetHost]) -> dict[TargetHost, Reply]:
        """Lock the hosts, and return the replies of those that failed. Raises Failed if another command holds any of the locks.

        All hosts are tried in parallel. On contention they are locked one by one in name order, so that exactly one command wins.
        """
        failed = self._try(hosts, 0)
        if any(_BUSY in reply.error for reply in failed.values()):
            self.release()
            failed = {host: reply for host, reply in failed.items() if _BUSY not in reply.error}
            for host in sorted(set(hosts) - failed.keys()):
                failed |= self._try([host], WAIT_SECONDS)
                if host in failed and _BUSY in failed[host].error:
                    self.release()
                    raise Failed(f"{failed[host].error.partition('; log in as root')[0]}; wait until it has finished")
        return failed

    def _try(self, hosts: Collection[TargetHost], wait: int) -> dict[TargetHost, Reply]:
        command = printable(shlex.join(["corosyncctl", *sys.argv[1:]]))[:200]
        user = os.environ.get("SUDO_USER") or os.environ.get("LOGNAME") or f"user {os.getuid()}"
        holder = f"{user} on {socket.gethostname()} (pid {os.getpid()}, since {time.strftime('%H:%M:%S %Z')}): {command}"
        holder = holder.replace("\\", "/").replace("!", ".")  # Some login shells would interpret these characters.
        words = ["sh", "-c", _SCRIPT, "sh", self._folder, self._token, holder, str(wait), str(LEASE_SECONDS)]
        results = self._ssh.open(dict.fromkeys(hosts, words), f"{self._token}:locked".encode(), LEASE_SECONDS + 20)
        opened = {host: result for host, result in results.items() if isinstance(result, Session)}
        with self._mutex:
            if opened and not self._sessions:
                self._released = threading.Event()
                threading.Thread(target=self._beat, args=(self._released,), daemon=True).start()
            self._sessions |= opened
            self._heard |= dict.fromkeys(opened, _now())
        return {host: result for host, result in results.items() if isinstance(result, Reply)}

    def _beat(self, released: threading.Event) -> None:
        while not released.is_set():
            with self._mutex:
                self._listen()
                for session in self._sessions.values():
                    session.send(b"\n")
            released.wait(HEARTBEAT_SECONDS)

    def _listen(self) -> None:
        for host, session in self._sessions.items():
            session.received.clear()
            # The second read detects an EOF that follows the last reply.
            if _now() - self._heard[host] > LOST_SECONDS or not (session.receive(0) and session.receive(0)):
                self._lost.add(host)
            elif session.received:
                self._heard[host] = _now()

    def verify(self) -> None:
        """Raise Failed if the lock may have been lost on any host that is needed."""
        with self._mutex:
            self._listen()
            if lost := [host.name for host in sorted(self._lost) if self.essential in (None, host)]:
                raise Failed(f"the cluster lock was lost on {listed(lost)}")

    def proof(self, host: TargetHost) -> Proof | None:
        """Return what a host's agent passes to ``fenced``, or None if the host is not locked."""
        locked = any(host.name == other.name for other in self._sessions)
        return Proof(self._folder, self._token) if locked else None

    def release(self) -> None:
        """Unlock all hosts."""
        with self._mutex:
            self._released.set()
            sessions, self._sessions = self._sessions.values(), {}
            self._lost.clear()
        for session in sessions:
            session.end_input()
        for session in sessions:
            session.close()


def _now() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)  # The leases keep running while this host is suspended.


@contextmanager
def fenced(folder: str, token: str) -> Iterator[None]:
    """Guard one step on this host. Raises Failed if ``token`` no longer holds the lock."""
    os.makedirs(folder, exist_ok=True)
    with open(os.open(Path(folder, STEP_FILE), os.O_WRONLY | os.O_CREAT, 0o600), "wb") as step:
        fcntl.flock(step, fcntl.LOCK_EX)
        holder = b""
        with suppress(FileNotFoundError):
            holder = Path(folder, LOCK_FILE).read_bytes()
        if not holder.startswith(f"{token} ".encode()):
            raise Failed("the command no longer holds the cluster lock")
        yield
