"""A host with its own kernel (User-Mode Linux), in a rack that any process can reach through its folder."""

import shlex
from pathlib import Path
from subprocess import CompletedProcess
from typing import Final

from corosynclab import LabError, wait_until
from devtools.hosts.rack import request

WAIT_SECONDS: Final = 400
"""The limit for a boot or a command. System calls are about ten times slower than on hardware."""


class Guest:
    """One of ``rack.HOSTS``, in the rack that runs in ``folder``."""

    def __init__(self, folder: Path, name: str) -> None:
        self.name = name
        self._folder = folder

    @property
    def powered(self) -> bool:
        return bool(request(self._folder, "is_on", self.name))

    def boot(self) -> None:
        """Also ends the faults of the host's cables."""
        request(self._folder, "mend", self.name)
        request(self._folder, "on", self.name)
        what = f"{self.name} to boot; the logs are in {self._folder}"
        wait_until(lambda: self.run("true", check=False).returncode == 0, what, timeout=WAIT_SECONDS, interval=0.5)

    def power_off(self) -> None:
        request(self._folder, "off", self.name)

    def run(self, *command: str, check: bool = True, timeout: float = WAIT_SECONDS) -> CompletedProcess[str]:
        """``stdout`` has both streams. As with ssh, the exit status is 255 if the host does not reply."""
        status, output = request(self._folder, "run", self.name, shlex.join(command), timeout)
        if check and status != 0:
            raise LabError(f"exit status {status} on {self.name} of\n{' '.join(command)}\n{output}\nSee {self._folder}.")
        return CompletedProcess(command, 255 if status is None else status, output, "")
