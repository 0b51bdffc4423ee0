"""Runs the distribution's unmodified Pacemaker on lab nodes, with either daemon.

Each node has its own hostname, and its own /run/crm and /var/lib/pacemaker in the lab's private mounts. Pacemaker logs to the
daemon's log directory, so that the lab's error messages include its output.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from bench.pacemaker.hosts import seed_state
from corosynclab import DEADLINE, LabError, Node, wait_until
from corosynclab.processes import remove_shared_files

T = TypeVar("T")

PROGRAMS = ("pacemakerd", "crm_mon", "crm_node", "crm_resource", "cibadmin")
AGENT = Path("/usr/lib/ocf/resource.d/pacemaker/Dummy")
AGENT_STATE = "/run/Dummy-*.state"
"""The Dummy agent's state files, one per running resource. A power failure clears them."""
_START = """
set -e
hostname "$0"
mkdir -p /run/crm
chown hacluster:haclient /run/crm
chmod 750 /run/crm
mountpoint --quiet /var/lib/pacemaker || mount --bind "$1" /var/lib/pacemaker
export PCMK_logfile=/var/log/corosync/pacemaker.log
exec pacemakerd -f
"""


def missing_packages() -> list[str]:
    """Describe the Pacemaker packages that this machine lacks."""
    missing = [name for name in PROGRAMS if shutil.which(name) is None] + ([] if AGENT.exists() else [str(AGENT)])
    return [f"{', '.join(missing)} (packages pacemaker, pacemaker-cli-utils, resource-agents)"] if missing else []


class Pacemaker:
    """Pacemaker on one node."""

    def __init__(self, node: Node) -> None:
        """Create the state directories, without starting Pacemaker."""
        self.node = node
        self.name = f"node{node.number}"
        self._master: subprocess.Popen[str] | None = None
        self._state = node.folder / "pacemaker"
        seed_state(self._state)

    def start(self) -> None:
        """Start pacemakerd, which starts the other daemons. The node's daemon must already accept clients."""
        with (self.node.folder / "log" / "output").open("a") as output:
            # unshare and sh both exec, so this is pacemakerd's pid.
            command = ("unshare", "--uts", "sh", "-c", _START, self.name, self._state)
            self._master = self.node.popen(*command, stdout=output, stderr=output)

    def stop(self) -> None:
        """Shut down cleanly, as the init system would. Resources are migrated first."""
        master, self._master = self._running(), None
        master.send_signal(signal.SIGTERM)
        status = master.wait(DEADLINE)
        if status != 0:
            raise LabError(f"{self.name}: pacemakerd ended with {status}\n{self.node.log()}")

    def kill(self) -> None:
        """Send SIGKILL to all Pacemaker processes, starting with pacemakerd, which would respawn the others."""
        master, self._master = self._running(), None
        master.kill()
        master.wait(DEADLINE)
        children = self.processes()
        for pid in children:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not self.processes(), f"{self.name}: the end of Pacemaker", explain=self.node.log)
        for pid in (master.pid, *children):
            remove_shared_files(pid)

    def crash(self) -> None:
        """Simulate a power failure by sending SIGKILL to the daemon and to Pacemaker."""
        self.node.kill()
        self.kill()
        self.node.run("sh", "-c", f"rm -f {AGENT_STATE}")

    def close(self) -> None:
        """Kill Pacemaker if it is running. Call this before closing the lab."""
        if self._master is not None:
            self.kill()

    def _running(self) -> subprocess.Popen[str]:
        if self._master is None:
            raise LabError(f"{self.name}: Pacemaker is not running")
        return self._master

    def processes(self) -> dict[int, str]:
        """Return the names of Pacemaker's daemons on this node, truncated to 15 characters, by pid."""
        listing = "exec pgrep --ns $$ --nslist net --list-name ^pacemaker"
        rows = self.node.run("sh", "-c", listing, check=False).stdout.splitlines()
        return {int(pid): name for pid, name in map(str.split, rows)}

    # Administrative commands

    def run(self, *command: str) -> str:
        """Run a command on the node and return its output. Raises LabError if it fails."""
        return self.node.run(*command).stdout

    def wait(self, command: str, accept: Callable[[str], T], what: str) -> T:
        """Repeat a command, which is split at whitespace, until ``accept(output)`` is true. Return that result."""
        last = ""

        def probe() -> T:
            nonlocal last
            self.node.check_alive()
            done = self.node.run(*command.split(), check=False)
            last = done.stdout + done.stderr
            return accept(done.stdout)

        return wait_until(probe, f"{self.name}: {what}", explain=lambda: f"{command}:\n{last}\n{self.node.log()}")
