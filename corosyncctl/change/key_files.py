"""The key files of all nodes, and the steps that replace them.

A rotation stages the new key as ``KEY.new`` and keeps the previous one as ``KEY.old``; these files are its only state. Each step
that touches ``KEY`` first verifies a checksum, because a stalled host may run it long after the command has given up.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Collection
from shlex import quote
from typing import Final, NamedTuple

from corosyncctl.ssh import Ssh, TargetHost
from corosyncctl.tool import Failed, printable

_PREAMBLE: Final = 'set -e; digest() { sha256sum < "$1" | cut -c1-64; }'


class Checksums(NamedTuple):
    """The SHA-256 of a node's key file and of ``KEY.old``. The two are equal if ``KEY.old`` does not exist."""

    key: str
    previous: str


class Unfinished(Exception):
    """A step failed on some hosts; the message has a line for each."""


def checksum(key: bytes) -> str:
    """Return what sha256sum prints for a key."""
    return hashlib.sha256(key).hexdigest()


class KeyFiles:
    """The key file at one path on every host. Each method acts on all hosts in parallel, and raises Unfinished."""

    def __init__(self, ssh: Ssh, hosts: list[TargetHost], path: str, verify_lock: Callable[[], None]) -> None:
        """Prepare the steps without contacting a host. ``verify_lock`` must raise Failed once the cluster lock is lost."""
        self.hosts = hosts
        self._ssh = ssh
        self._verify_lock = verify_lock
        self._key, self._new, self._old = (quote(path + suffix) for suffix in ("", ".new", ".old"))
        self._directory = quote(os.path.dirname(path) or ".")

    def survey(self) -> dict[TargetHost, Checksums]:
        """Return each host's checksums."""
        key, old = self._key, self._old
        outputs = self._run(f"sha256sum < {key}; if test -e {old}; then sha256sum < {old}; else sha256sum < {key}; fi")
        found = {}
        for host, output in outputs.items():
            lines = output.splitlines()
            if len(lines) != 2:
                raise Unfinished(f"{printable(host.name)}: sha256sum printed no checksum")
            found[host] = Checksums(*(line[:64] for line in lines))
        return found

    def stage(self, key: bytes) -> None:
        """Write the new key to ``KEY.new`` on every host, and verify it."""
        new = self._new
        self._run(f"umask 077; rm -f {new}; cat > {new}; chmod 400 {new}; sync {new}; {self._verify(key)}", key)

    def install(self, key: bytes) -> None:
        """Replace the key file with the staged key, and keep the previous one."""
        path, old = self._key, self._old
        replace = f"mv -f {self._new} {path} || {{ rm -f {old}; exit 1; }}"
        self._run(f"{self._verify(key)}; rm -f {old}; ln {path} {old}; {replace}; sync {self._directory}")

    def roll_back(self, unwanted: Collection[str]) -> None:
        """Discard the staged key, and restore the previous one wherever the key file has one of these checksums."""
        key, old = self._key, self._old
        self._run(
            f"rm -f {self._new}; case $(digest {key}) in {'|'.join(map(quote, unwanted))}) mv -f {old} {key};; esac; "
            f"if test {old} -ef {key}; then rm -f {old}; fi; sync {self._directory}",
            needs_lock=False,
        )

    def remove_previous(self, current: str) -> None:
        """Delete ``KEY.old`` wherever the key file has this checksum."""
        self._run(f'if test "$(digest {self._key})" = {quote(current)}; then rm -f {self._old}; fi')

    def _verify(self, key: bytes) -> str:
        return f'test "$(digest {self._new})" = {checksum(key)} || {{ echo the staged key is not the one sent >&2; exit 1; }}'

    def _run(self, script: str, stdin: bytes = b"", *, needs_lock: bool = True) -> dict[TargetHost, str]:
        try:
            if needs_lock:
                self._verify_lock()
        except Failed as failure:
            raise Unfinished(str(failure)) from None
        words = ["sh", "-c", f"{_PREAMBLE}; {script}"]
        replies = self._ssh.run(dict.fromkeys(self.hosts, words), stdin)
        if failures := [f"{printable(host.name)}: {reply.error}" for host, reply in replies.items() if reply.error]:
            raise Unfinished("\n".join(failures))
        return {host: reply.output for host, reply in replies.items()}
