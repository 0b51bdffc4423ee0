"""Acting as another user, and reading a process's privileges."""

from __future__ import annotations

import os
import select
from pathlib import Path

from libcpg import Cpg


def become(uid: int, gid: int, supplementary: list[int]) -> None:
    os.setgroups(supplementary)
    os.setresgid(gid, gid, gid)
    os.setresuid(uid, uid, uid)


def cut_own_files(instance: str, uid: int, gid: int) -> None:
    """A process of that user and group cuts the files that it shares with the engine, and says that there is a request."""
    child = os.fork()
    if child == 0:
        try:
            become(uid, gid, [])
            cpg = Cpg(instance=instance)
            for folder in Path("/dev/shm").glob(f"qb-*-{os.getpid()}-*"):
                for file in folder.iterdir():
                    os.truncate(file, 0)
            os.write(cpg.fileno(), b"!")
            select.select([cpg], [], [])
        finally:
            os._exit(0)
    os.waitpid(child, 0)


def status(pid):
    return dict(line.split(":\t", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
