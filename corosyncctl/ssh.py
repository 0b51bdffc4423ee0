"""Runs commands on nodes, in parallel: as a child process on this host, and elsewhere over ssh.

Each command runs inside a small shell script that frames its output, so login messages are not mistaken for a reply. The remote
host needs only a POSIX shell.

ssh keeps the user's environment, which its agent, Kerberos and a ProxyCommand need. A command keeps that of its login, such as a
proxy for ``restart --run``, except for the variables that mislead the cluster's tools. Those are removed by the script, since the
command may be a shell script or an older corosyncctl.
"""

from __future__ import annotations

import os
import re
import resource
import secrets
import select
import shlex
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from typing import IO, Final, NamedTuple

from coroipc.syscalls import memfd_create
from corosyncctl.tool import printable

TIMEOUT_SECONDS: Final = 20.0
EXIT_SECONDS: Final = 1.0
"""How long ssh may take to exit after the reply. A login's background job can keep it open indefinitely."""
OPTIONS: Final = (
    "IgnoreUnknown=*",  # Older clients do not support the last three options.
    "BatchMode=yes",
    "ConnectTimeout=10",
    "ServerAliveInterval=15",  # A step may take an hour, but a lost connection must not.
    "ServerAliveCountMax=4",
    "LogLevel=INFO",
    "RemoteCommand=none",
    "RequestTTY=no",
    "PermitLocalCommand=no",
    "ClearAllForwardings=yes",
    "ForwardX11=no",
    "Tunnel=no",
    "ControlMaster=no",  # Use an existing control master, but do not start one: it would exit with the command that started it.
    "SessionType=default",
    "StdinNull=no",
    "ForkAfterAuthentication=no",
)
"""Overrides for the interactive settings of ssh_config(5). They do not affect how a host is reached."""
_DESCRIPTORS: Final = 16
"""The file descriptors that one host needs for its lock and one command."""
_SSH_FAILED: Final = 255
_NOT_FOUND: Final = 127
NOT_INSTALLED: Final = "is not installed there"
"""What follows a program's name in the error if a host lacks it."""

# One line without backslashes or exclamation marks, which some login shells interpret inside quotes. $0 is the frame marker.
_FIND: Final = 'PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin; p=$(command -v "$1") || p=$1; shift; set -- "$p" "$@"'
_UNSET: Final = (
    "unset DBUS_SYSTEM_BUS_ADDRESS GREP_OPTIONS TAR_OPTIONS "
    '$(env | sed -n -E "/^PCMK_ipc_buffer=/d; /^(CIB|PCMK|HA|OCF|SYSTEMD|SYSTEMCTL|RC|EINFO)_[A-Za-z0-9_]*=/s/=.*//p")'
)
_SUDO: Final = 'test "$(id -u)" = 0 || set -- env LANGUAGE=C sudo -n -- "$@"'
_FRAME: Final = 'echo "$0:started"; exec 3>&1; e=$({ %s >&3; } 2>&1); printf %%s "$0:errors:$e$0:end"'
_COLLECTED: Final = 'o=$("$@" 3>&-); printf %s "$0:output:$o$0:status:$?:"'
_STREAMED: Final = '"$@" >&3 3>&-; printf %s "$0:output:$0:status:$?:"'

_UNRESOLVED: Final = re.compile(r"Could not resolve hostname|Name or service not known|failure in name resolution")
_CHANGED_KEY: Final = re.compile(r"HOST IDENTIFICATION HAS CHANGED|REVOKED HOST KEY")
_UNKNOWN_KEY: Final = re.compile(r"Host key verification failed")
_DENIED: Final = re.compile(r"Permission denied \(|Too many authentication failures")
_NO_SUDO: Final = re.compile(
    r"sudo(-rs)?: .*(password is required|authentication is required|have a tty|terminal is required|can't do that).*"
    r"|.*(not in the sudoers|not allowed to (execute|run sudo)|may not run sudo).*|env: .*sudo.*: No such file.*"
)


class TargetHost(NamedTuple):
    """A host on which commands run. ssh connects to its name or, failing that, to its address."""

    name: str
    id: int = 0
    address: str = ""
    local: bool = False


class Reply(NamedTuple):
    """A command's standard output and, if it failed, the reason and the remedy. ``error`` is empty on success."""

    output: str
    error: str
    unreachable: bool = False
    """Whether the host may be down, as opposed to refusing the login or the command."""


class Session:
    """One running command. Its standard input stays open if ``request`` is None."""

    def __init__(self, words: Sequence[str], request: bytes | None) -> None:
        """Start the command. Raises OSError."""
        self.received = bytearray()
        self._errors = _memory_file(b"")
        # Neither kind of standard input can raise SIGPIPE: a request is passed as a file, and this process keeps a pipe's read
        # end open.
        self._feed: IO[bytes] | None
        self._input, self._feed = (_memory_file(request), None) if request is not None else _pipe()
        # Run the process in its own session, so that a terminal hangup cannot interrupt it.
        self._process = subprocess.Popen(
            words,
            stdin=self._input,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            bufsize=0,
            start_new_session=True,
            env=os.environ,
        )

    def send(self, data: bytes) -> None:
        """Write to the command's standard input, without blocking."""
        assert self._feed is not None
        self._feed.write(data)

    def receive(self, seconds: float) -> bool:
        """Wait up to this time for output, and append it to ``received``. Return False at the end of the output."""
        assert self._process.stdout is not None
        poll = select.poll()
        poll.register(self._process.stdout, select.POLLIN)
        if not poll.poll(max(seconds, 0) * 1000):
            return True
        data = self._process.stdout.read(1 << 16)
        self.received += data
        return bool(data)

    def end_input(self) -> None:
        """Close the pipe to the command's standard input, if there is one."""
        if self._feed:
            self._feed.close()

    def kill(self) -> None:
        """Kill the local processes. The remote part may still run later."""
        if self._process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)

    def close(self, seconds: float = EXIT_SECONDS) -> tuple[int, str]:
        """Wait up to this time for the command, then kill it. Return the local process's exit status and standard error."""
        self.end_input()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(seconds)
        self.kill()
        with self._process, self._input, self._errors:
            self._errors.seek(0)
            return self._process.wait(), self._errors.read().decode(errors="replace")


def _memory_file(data: bytes) -> IO[bytes]:
    """Return an in-memory file, since a request may contain the key and must not reach a disk."""
    file = os.fdopen(memfd_create("corosyncctl"), "w+b")
    file.write(data)
    file.seek(0)
    return file


def _pipe() -> tuple[IO[bytes], IO[bytes]]:
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    return os.fdopen(reading, "rb"), os.fdopen(writing, "wb", buffering=0)


class _Attempt(NamedTuple):
    reply: Reply
    diagnostics: str = ""
    """What ssh printed, if the login failed."""
    session: Session | None = None
    """The session of a long-lived command that is still running."""


class _Call:
    """The sessions of one call. They are killed if the calling thread raises an exception."""

    def __init__(self, timeout: float, ready: bytes) -> None:
        self.timeout = timeout
        self.ready = ready
        self._sessions: list[Session] = []
        self._cancelled = False
        self._mutex = threading.Lock()

    def start(self, words: Sequence[str], request: bytes) -> Session:
        with self._mutex:
            if self._cancelled:
                raise InterruptedError
            self._sessions.append(Session(words, None if self.ready else request))
            return self._sessions[-1]

    def cancel(self) -> None:
        with self._mutex:
            self._cancelled = True
            for session in self._sessions:
                session.kill()


class Ssh:
    """The ssh client of one command. It remembers how the login to each host went, and whether sudo works there."""

    def __init__(self) -> None:
        """Initialise the client without contacting any host."""
        self._destinations: dict[TargetHost, tuple[str, ...]] = {}
        self._failed: dict[TargetHost, _Attempt] = {}
        self._without_sudo: dict[TargetHost, str] = {}

    def run(
        self,
        commands: Mapping[TargetHost, Sequence[str]],
        stdin: bytes | Mapping[TargetHost, bytes] = b"",
        timeout: float | None = None,
        done: Callable[[TargetHost, Reply], None] | None = None,
    ) -> dict[TargetHost, Reply]:
        """Run the commands, and call ``done`` as each finishes.

        A command is killed after ``timeout`` seconds (default: TIMEOUT_SECONDS), or when an exception interrupts the caller. Its
        remote part may still run later.
        """
        attempts = self._all(_Call(timeout or TIMEOUT_SECONDS, b""), commands, stdin, done)
        return {host: attempt.reply for host, attempt in attempts.items()}

    def open(
        self, commands: Mapping[TargetHost, Sequence[str]], ready: bytes, timeout: float
    ) -> dict[TargetHost, Session | Reply]:
        """Start long-lived commands. Return each host's session if it has printed ``ready``, and otherwise its reply.

        New hosts get a trial login first, so that no session has to wait for a host that is down.
        """
        new = [host for host in commands if not host.local and host not in self._destinations]
        trials = self.run(dict.fromkeys(new, ("true",)), timeout=timeout)
        failed = {host: reply for host, reply in trials.items() if reply.error}
        attempts = self._all(_Call(timeout, ready), {host: commands[host] for host in commands if host not in failed}, b"", None)
        return {**failed, **{host: attempt.session or attempt.reply for host, attempt in attempts.items()}}

    def _all(
        self,
        call: _Call,
        commands: Mapping[TargetHost, Sequence[str]],
        stdin: bytes | Mapping[TargetHost, bytes],
        done: Callable[[TargetHost, Reply], None] | None,
    ) -> dict[TargetHost, _Attempt]:
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft < (wanted := len(commands) * _DESCRIPTORS):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(wanted, hard), hard))
        with ThreadPoolExecutor(len(commands) or 1) as pool:
            try:
                hosts = {
                    pool.submit(self._privileged, call, host, words, stdin if isinstance(stdin, bytes) else stdin[host]): host
                    for host, words in commands.items()
                }
                for future in as_completed(hosts):
                    if done:
                        done(hosts[future], future.result().reply)
                return {host: future.result() for future, host in hosts.items()}
            except BaseException:
                call.cancel()
                raise

    def _privileged(self, call: _Call, host: TargetHost, words: Sequence[str], request: bytes) -> _Attempt:
        """Run a command with sudo unless the login is root. If sudo refuses, try the login's own privileges."""
        if host.local:
            return _attempt(call, (), words, request, sudo=False)
        if host not in self._without_sudo:
            attempt = self._logged_in(call, host, words, request)
            if not _NO_SUDO.fullmatch(attempt.reply.error):
                return attempt
            self._without_sudo[host] = attempt.reply.error
        attempt = self._logged_in(call, host, words, request)
        if not attempt.reply.error or attempt.reply.unreachable:
            return attempt
        advice = f"log in as root, or give the login passwordless sudo (NOPASSWD in sudoers): {self._without_sudo[host]}"
        return attempt._replace(reply=attempt.reply._replace(error=f"{attempt.reply.error}; {advice}"))

    def _logged_in(self, call: _Call, host: TargetHost, words: Sequence[str], request: bytes) -> _Attempt:
        """Try each destination until a login succeeds. If none does, return the most informative failure.

        A refused login is never repeated, because sshd and fail2ban lock out a source that does so.
        """
        if host in self._failed:
            return self._failed[host]
        failures = []
        denied: list[Sequence[str]] = []
        for destination in [self._destinations[host]] if host in self._destinations else _destinations(host):
            if any(_login_of(destination) == _login_of(earlier) for earlier in denied):
                continue
            attempt = _attempt(call, destination, words, request, sudo=host not in self._without_sudo)
            if not attempt.diagnostics:
                if not attempt.reply.unreachable:
                    self._destinations[host] = destination
                return attempt
            failures.append(attempt)
            if _DENIED.search(attempt.diagnostics):
                denied.append(destination)
            if _CHANGED_KEY.search(attempt.diagnostics) or "timed out" in attempt.diagnostics:
                break
        failure = min(failures, key=lambda each: (bool(_UNRESOLVED.search(each.diagnostics)), each.reply.unreachable))
        if host not in self._destinations or not failure.reply.unreachable:  # A host that has replied before may be back soon.
            self._failed[host] = failure
        return failure


def _login_of(destination: Sequence[str]) -> list[bytes]:
    """Return the credentials and the address that ssh would use. sshd may admit root on only one of a host's networks."""
    try:
        done = subprocess.run(
            ["ssh", "-G", *destination], input=b"", capture_output=True, timeout=TIMEOUT_SECONDS, check=False, env=os.environ
        )
    except subprocess.TimeoutExpired:
        return []
    login: list[bytes] = re.findall(rb"(?m)^(?:user|port|identit\w+|certificatefile) .*", done.stdout)
    if name := re.search(rb"(?m)^hostname (.*)", done.stdout):
        with suppress(OSError):
            login.append(str(socket.getaddrinfo(name[1], None)[0][4][0]).encode())
    return login


def _destinations(host: TargetHost) -> Iterator[tuple[str, ...]]:
    yield "--", host.name
    if host.address and host.address != host.name:
        yield "--", host.address
        # Covers an ssh_config Host section that sets a user, port or identity for the name, but no HostName.
        yield "-o", f"HostName={host.address.replace('%', '%%')}", "--", host.name


def _attempt(call: _Call, destination: Sequence[str], words: Sequence[str], request: bytes, *, sudo: bool) -> _Attempt:
    """Run a command once, locally if there is no destination."""
    mark = secrets.token_hex(8)
    script = "; ".join([_FIND, _UNSET, *([_SUDO] if sudo else []), _FRAME % (_STREAMED if call.ready else _COLLECTED)])
    line = ["sh", "-c", script, mark, *words]
    if destination:
        line = ["ssh", *(word for option in OPTIONS for word in ("-o", option)), *destination, shlex.join(line)]
    try:
        session = call.start(line, request)
    except FileNotFoundError:
        return _Attempt(Reply("", f"{line[0]} is not installed on this host; install it"))
    deadline, end, searched = time.monotonic() + call.timeout, f"{mark}:end".encode(), 0
    while session.receive(deadline - time.monotonic()) and session.received.find(end, searched) < 0:
        searched = max(len(session.received) - len(end), 0)
        if call.ready and call.ready in session.received:
            return _Attempt(Reply("", ""), session=session)
        if time.monotonic() >= deadline:
            session.close(0)
            return _Attempt(Reply("", f"no reply within {call.timeout:g} s; check that the host is up and not overloaded", True))
    status, diagnostics = session.close()
    text = session.received.decode(errors="replace")
    frame = re.search(rf"{mark}:output:(.*){mark}:status:(\d+):.*{mark}:errors:(.*){mark}:end", text, re.DOTALL)
    if frame and status != _SSH_FAILED:
        return _Attempt(Reply(frame[1], _command_error(words[0], int(frame[2]), frame[3])))
    if f"{mark}:started" in text:
        return _Attempt(Reply("", _last_line(diagnostics, status), unreachable=True))
    if status != _SSH_FAILED:
        said = _last_line(diagnostics.strip() or text, status)
        return _Attempt(Reply("", f"the login did not run the command ({said}); set a User with a shell in ~/.ssh/config"))
    return _Attempt(_login_failure(destination[-1], diagnostics), diagnostics or "nothing")


def _last_line(text: str, status: int) -> str:
    return printable((text.strip().splitlines() or [f"exit status {status}"])[-1])


def _command_error(program: str, status: int, errors: str) -> str:
    if not status:
        return ""
    error = _last_line(errors, status)
    if _NO_SUDO.fullmatch(error):
        return error
    if f"{program}: command not found" in error or (status == _NOT_FOUND and f"{program}: " in error):
        # Installing the package would migrate a Corosync node at its next restart.
        portable = " or, where Corosync runs, put the portable corosyncctl in /usr/local/bin" if program == "corosyncctl" else ""
        return f"{program} {NOT_INSTALLED}, or is not on the login's PATH; install it{portable}"
    if program == "corosyncctl" and re.search("invalid choice|unrecognized arguments", error):
        return "corosyncctl is too old there; upgrade it"
    return error


def _login_failure(destination: str, diagnostics: str) -> Reply:
    error, name = _last_line(diagnostics, _SSH_FAILED), printable(destination)
    remedies = {
        _CHANGED_KEY: f"its host key has changed; find out why, then remove the old one with 'ssh-keygen -R {name}'",
        _UNKNOWN_KEY: f"its host key is unknown; run 'ssh {name}' once, and verify the fingerprint",
        _DENIED: f"install your public key with 'ssh-copy-id {name}', or set User and IdentityFile in ~/.ssh/config",
    }
    for pattern, remedy in remedies.items():
        if pattern.search(diagnostics):
            return Reply("", f"{error.rstrip('.')}; {remedy}")
    if _UNRESOLVED.search(diagnostics):
        return Reply("", f"{error}; add it to /etc/hosts, or give it a HostName in ~/.ssh/config", unreachable=True)
    return Reply("", f"{error}; check that the host is up and runs sshd", unreachable=True)
