"""Three kinds of host behind one interface. Each is more faithful than the one before, and slower to build.

- ``systemd.SystemdHost`` is a lab node with a systemd of its own, and this machine's software.
- ``container.Machine`` has its own Debian, on which packages can be installed.
- ``guest.Guest`` has its own kernel, for watchdogs, DLM and anything that resets a host. ``emulated.EmulatedGuest`` is one with
  Debian's usual kernel and a hardware watchdog.
"""

from subprocess import CompletedProcess
from typing import Protocol


class Host(Protocol):
    """A computer with a power switch, and a disk that keeps its content."""

    name: str

    @property
    def powered(self) -> bool:
        """Whether the host has booted, and has not lost power since."""

    def boot(self) -> None:
        """Turn the host on, and wait until it accepts commands. Its enabled services start. Raises LabError."""

    def power_off(self) -> None:
        """End all of the host's processes without a shutdown, as a fence does."""

    def run(self, *command: str, check: bool = True, timeout: float = ...) -> CompletedProcess[str]:
        """Run a command as root, and wait for it. Raises LabError if it fails and ``check`` is true."""
