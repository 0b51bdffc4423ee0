"""Continuous writes to pmxcfs on every node, and the check that none of them is lost."""

import contextlib

from tests.release.booted import shell

DIRECTORY = "/etc/pve/writes"
PROGRESS = 20
"""How many acknowledged writes show that a node is working."""


class Writes:
    def __init__(self, hosts):
        self.hosts = hosts
        self.numbers = list(hosts.machines)

    def start(self):
        """Start a writer on every host. It also starts at boot."""
        shell(self.hosts[1], f"mkdir {DIRECTORY}")
        for number in self.numbers:
            self._record(number).touch()
            command = f"/usr/bin/python3 -B -m tests.release.programs.pmxcfs_writer {DIRECTORY} /lab/{self._record(number).name}"
            unit = f"[Service]\nWorkingDirectory=/src\nExecStart={command}\n[Install]\nWantedBy=multi-user.target\n"
            (self.hosts[number].root / "etc/systemd/system/writer.service").write_text(unit)
            shell(self.hosts[number], "systemctl enable --now writer")
        self.wait_progress(self.numbers)

    @contextlib.contextmanager
    def between_two(self, number):
        """Run the block between two of a host's writes.

        pmxcfs acknowledges a write when its own node delivers it, which is during the token visit that sends it. With either
        daemon, a node that is cut off or paused in that very visit acknowledges a write that the others never receive.
        """
        shell(self.hosts[number], "systemctl stop writer")
        yield
        shell(self.hosts[number], "systemctl start writer")

    def _record(self, number):
        return self.hosts.folder / f"acknowledged-{number}"

    def acknowledged(self, number):
        return self._record(number).read_text().splitlines()

    def wait_progress(self, numbers):
        """Wait until each of these hosts has had further writes acknowledged."""
        goals = {number: len(self.acknowledged(number)) + PROGRESS for number in numbers}
        self.hosts.wait(lambda: all(len(self.acknowledged(each)) >= goals[each] for each in goals), f"writes on {numbers}")

    def stored(self, number):
        return frozenset(
            shell(self.hosts[number], f"cd {DIRECTORY}; find . -type f -printf '%P\\n' | xargs sha256sum").splitlines()
        )

    def lost(self):
        """Stop the writers, wait until all hosts have the same files, and return the acknowledged writes that are missing."""
        for number in self.numbers:
            shell(self.hosts[number], "systemctl is-active writer; systemctl stop writer; ! systemctl is-failed writer")
        # A node that sees this file has applied all earlier changes, so that none of them can disturb its listing.
        shell(self.hosts[1], "touch /etc/pve/end-of-writes")
        for number in self.numbers:
            self.hosts.wait_file(number, "/etc/pve/end-of-writes")
        first, *others = map(self.stored, self.numbers)
        assert [first ^ other for other in others] == [set()] * len(others)
        return sorted({line for number in self.numbers for line in self.acknowledged(number)} - first)
