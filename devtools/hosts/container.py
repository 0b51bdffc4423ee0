"""A Debian container with its own systemd, which boots in seconds.

Each machine has its own network and cgroup, and a disposable overlay on a read-only root file system, which machines can share.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path
from types import TracebackType
from typing import IO, Final

from corosynclab import DEADLINE, LabError
from corosynclab.waiting import execute

NAME: Final = "node1"
"""The default hostname."""
_PROGRAMS: Final = {"mmdebstrap": "mmdebstrap", "systemd-nspawn": "systemd-container", "nsenter": "util-linux"}
_ENVIRONMENT: Final = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C.UTF-8"}
_PIP: Final = ("/etc/ssl/certs", "/etc/pip.conf")
"""Host files that let pip in a machine fetch packages as it does on the host."""


def missing_programs() -> list[str]:
    """Describe the required programs that this host lacks."""
    return [f"{name} (package {package})" for name, package in _PROGRAMS.items() if shutil.which(name) is None]


@contextlib.contextmanager
def debian(release: str, packages: Collection[str]) -> Iterator[Path]:
    """Yield the root file system of a minimal Debian with these packages. Raises LabError."""
    with tempfile.TemporaryDirectory(prefix="debian-") as folder:
        options = ("--variant=apt", f"--include={','.join(packages)}", "--aptopt=Apt::Install-Recommends false")
        # If mmdebstrap is killed, its mounts of /dev, /proc and /sys must be gone before the directory is deleted.
        contained = ("unshare", "--mount-proc", "--pid", "--kill-child", "mmdebstrap")
        execute(*contained, "--quiet", "--dpkgopt=force-unsafe-io", *options, release, folder, timeout=5 * DEADLINE)
        yield Path(folder)


class Machine:
    """A machine based on ``tree``. It is a context manager, and deletes its files on exit."""

    def __init__(self, tree: Path, name: str = NAME) -> None:
        """``tree`` must not change while the machine exists. It may be another machine's ``root``."""
        self.name = name
        """The machine's hostname."""
        self._folder = Path(tempfile.mkdtemp(prefix="machine-"))
        self.root = self._folder / "root"
        """The machine's root directory."""
        self._tree = tree
        self._console = self._folder / "console"
        self._nspawn: subprocess.Popen[bytes] | None = None
        self._leader = 0

    def __enter__(self) -> Machine:
        for each in ("root", "changes", "work"):
            (self._folder / each).mkdir()
        layers = f"lowerdir={self._tree},upperdir={self._folder}/changes,workdir={self._folder}/work"
        execute("mount", "-t", "overlay", "overlay", "-o", layers, self.root)
        (self.root / "etc/hostname").write_text(f"{self.name}\n")
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.power_off()
        execute("umount", self.root)
        shutil.rmtree(self._folder)

    def prepare(self, script: str, source: Path, timeout: float = 10 * DEADLINE) -> None:
        """Run a shell script in the unbooted machine, with the host's network. Raises LabError.

        The working directory is a writable copy of the host's directory ``source``.
        """
        pip = [f"--bind-ro={path}" for path in _PIP if Path(path).exists()]
        variables = {name: value for name, value in os.environ.items() if name.startswith("PIP_")} | _ENVIRONMENT
        settings = [f"--setenv={name}={value}" for name, value in variables.items()]
        copy = (f"--overlay={source}::/src", "--chdir=/src")
        execute(*self._command(*pip, *copy, *settings), "sh", "-euc", script, timeout=timeout)

    def boot(self, *options: str) -> None:
        """Boot the machine, and wait until systemd reports that startup is complete. Raises LabError.

        ``options`` are for systemd-nspawn. Unless they name a network namespace, the machine has only a loopback interface.
        """
        # With --keep-unit, machines that start in the same cgroup would share the cgroups of their units.
        for cgroup in self._cgroups():
            cgroup.mkdir()
        join = "".join(f"echo $$ >{cgroup}/cgroup.procs; " for cgroup in self._cgroups()) + 'exec "$@"'
        address = self._folder / "notices"
        address.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices, self._console.open("ab") as console:
            notices.bind(str(address))
            notices.settimeout(DEADLINE)
            self._nspawn = subprocess.Popen(
                ["sh", "-ec", join, "sh", *self._command("--boot", "--private-network", "--notify-ready=yes", *options)],
                env=os.environ | {"NOTIFY_SOCKET": str(address), "UNIFIED_CGROUP_HIERARCHY": "yes"},
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
            )
            seen: dict[str, str] = {}
            while "READY" not in seen:
                try:
                    lines = notices.recv(4096).decode().splitlines()
                except TimeoutError:
                    raise LabError(f"the machine has not booted within {DEADLINE:.0f} s\n{self._console.read_text()}") from None
                seen |= {name: value for name, _, value in (line.partition("=") for line in lines)}
        self._leader = int(seen["X_NSPAWN_LEADER_PID"])

    def run(self, *command: str, check: bool = True, timeout: float = DEADLINE) -> subprocess.CompletedProcess[str]:
        """Run a command in the machine, as root in /root. Raises LabError if it fails and ``check`` is true."""
        return execute(*self._enter(), *command, check=check, timeout=timeout, env=_ENVIRONMENT)

    def popen(self, *command: str, output: IO[str]) -> subprocess.Popen[bytes]:
        """Start a command as ``run`` does, without input. Both of its output streams go to ``output``."""
        words = [*self._enter(), *command]
        return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=_ENVIRONMENT)

    @property
    def powered(self) -> bool:
        """Whether the machine has booted and has not been powered off since."""
        return self._leader != 0

    def shut_down(self, seconds: float = DEADLINE) -> None:
        """Have systemd stop all services, and wait until the machine is off."""
        assert self._nspawn is not None
        os.kill(self._leader, signal.SIGRTMIN + 4)
        self._nspawn.wait(seconds)
        self._forget()

    def power_off(self) -> None:
        """Kill the machine without a shutdown."""
        if self._nspawn is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._leader or self._nspawn.pid, signal.SIGKILL)
            self._nspawn.wait(DEADLINE)
            self._forget()

    def _forget(self) -> None:
        self._nspawn, self._leader = None, 0
        execute("find", *self._cgroups(), "-depth", "-type", "d", "-delete")

    def _cgroups(self) -> list[Path]:
        """Return the machine's cgroup in each hierarchy that systemd uses. A hybrid host has two."""
        mounts = [line.split() for line in Path("/proc/self/mounts").read_text().splitlines()]
        roots = [path for _, path, kind, options, *_ in mounts if kind == "cgroup2" or "name=systemd" in options.split(",")]
        return [Path(root, self._folder.name) for root in roots if root.startswith("/sys/fs/cgroup")]

    def _enter(self) -> list[str]:
        if not self.powered:
            raise LabError(f"{self.name} is powered off")
        return ["nsenter", f"--target={self._leader}", "--all", "--wdns=/root", "--"]

    def _command(self, *options: str) -> list[str]:
        return [
            "systemd-nspawn",
            "--quiet",
            f"--directory={self.root}",
            "--register=no",
            "--timezone=off",
            "--keep-unit",
            *options,
        ]
