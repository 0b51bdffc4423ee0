"""An engine link's shared memory and its two semaphores: POSIX, or System V for containers without a usable /dev/shm.

The next start removes what a killed daemon left behind. POSIX names contain their creator's pid. A stale System V segment is
recognised by its key range and its dead creator, and its first words hold the keys of its semaphores.
"""

from __future__ import annotations

import ctypes
import errno
import math
import os
import re
import struct
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Protocol

import posix_ipc
import sysv_ipc

from coroipc.liveness import is_dead
from coroipc.mapping import Mapping, shortage
from coroipc.semaphores import NamedSemaphore, Semaphore, SystemVSemaphore

NAME_PREFIX: Final = "corosyncd-"
KEY_PREFIX: Final = 0x5C0C0000
KEY_WORDS = struct.Struct("=II")
"""The start of a System V segment, which holds the keys of its two semaphores."""
_KEY_MASK: Final = 0xFFFF
_ATTEMPTS: Final = 64
"""Random names or keys tried before giving up."""
_POSIX_DIRECTORY = Path("/dev/shm")
_LEFTOVER = re.compile(rf"(?:sem\.)?{NAME_PREFIX}([0-9]+)-.*")
_SYSTEM_V_TABLE = Path("/proc/sysvipc/shm")

Characters = ctypes.Array[ctypes.c_char]


class Segment(Protocol):
    """The shared memory of one engine link. ``semaphores`` holds the engine's receive semaphore, then the executive's."""

    characters: Characters
    semaphores: tuple[Semaphore, Semaphore]

    @property
    def description(self) -> list[Any]:
        """The argument that the peer passes to ``attach``."""

    def unlink(self) -> None:
        """Remove any remaining names. System V semaphores stop working when they are removed."""

    def close(self) -> None:
        """Unmap the memory, which invalidates ``characters``. The ring buffers close the semaphores."""


class PosixSegment:
    """A segment based on ``shm_open`` and ``sem_open``."""

    def __init__(self, base: str, size: int, *, create: bool) -> None:
        """Create or open the segment. Raises FileExistsError, FileNotFoundError or another OSError."""
        self._base = base
        self._size = size
        try:
            memory = posix_ipc.SharedMemory(f"/{base}", posix_ipc.O_CREX if create else 0, mode=0o600)
        except posix_ipc.ExistentialError as error:
            number = errno.EEXIST if create else errno.ENOENT
            raise OSError(number, f"shared memory {base}: {os.strerror(number)}") from error
        try:
            if create:
                # Reserved now, so that a full /dev/shm is an error here and not a SIGBUS later.
                os.posix_fallocate(memory.fd, 0, size)
            elif os.fstat(memory.fd).st_size != size:
                raise OSError(errno.EBADMSG, f"shared memory {base} is not {size} bytes long")
            self._mapping = Mapping(memory.fd, size)
            to_engine, to_executive = _semaphore_names(base)
            self.semaphores: tuple[Semaphore, Semaphore] = (
                NamedSemaphore(to_engine, create=create),
                NamedSemaphore(to_executive, create=create),
            )
        except BaseException:
            if create:
                self.unlink()
            raise
        finally:
            memory.close_fd()
        self.characters: Characters = self._mapping.characters

    @classmethod
    def create(cls, purpose: str, size: int) -> PosixSegment:
        """Create a segment with a unique name that includes ``purpose``. Raises OSError."""
        for _ in range(_ATTEMPTS):
            try:
                return cls(f"{NAME_PREFIX}{os.getpid()}-{purpose}-{os.urandom(3).hex()}", size, create=True)
            except FileExistsError:
                continue
            except OSError as error:
                if error.errno == errno.ENOSPC:
                    raise OSError(errno.ENOSPC, shortage(f"the link to engine {purpose}", size)) from error
                raise
        raise FileExistsError(errno.EEXIST, "no free name for the engine link's shared memory")

    @property
    def description(self) -> list[Any]:
        return ["posix", self._base, self._size]

    def unlink(self) -> None:
        _unlink_posix(self._base)

    def close(self) -> None:
        self.characters = (ctypes.c_char * 0)()
        self._mapping.close()


class SystemVSegment:
    """A segment based on ``shmget`` and ``semget``. It is not removed until ``unlink``, since removal breaks its semaphores."""

    def __init__(self, memory: Any, semaphores: tuple[SystemVSemaphore, SystemVSemaphore]) -> None:
        """Use ``create`` or ``attach``."""
        self._memory = memory
        self.semaphores: tuple[Semaphore, Semaphore] = semaphores
        self.characters: Characters = (ctypes.c_char * memory.size).from_address(memory.address)

    @classmethod
    def create(cls, size: int) -> SystemVSegment:
        """Create a segment with a random key in corosyncd's range. Raises OSError."""
        for _ in range(_ATTEMPTS):
            key = KEY_PREFIX | int.from_bytes(os.urandom(2), "little") & _KEY_MASK
            try:
                memory = sysv_ipc.SharedMemory(key, sysv_ipc.IPC_CREX, mode=0o600, size=size)
            except sysv_ipc.ExistentialError:
                continue
            semaphores = SystemVSemaphore(None), SystemVSemaphore(None)
            memory.write(KEY_WORDS.pack(*(semaphore.key & 0xFFFFFFFF for semaphore in semaphores)))
            return cls(memory, semaphores)
        raise FileExistsError(errno.EEXIST, "no free System V key for the engine link's shared memory")

    @classmethod
    def attach(cls, key: int) -> SystemVSegment:
        """Attach to a segment that another process has created. Raises FileNotFoundError."""
        try:
            memory = sysv_ipc.SharedMemory(key)
        except sysv_ipc.ExistentialError as error:
            raise FileNotFoundError(errno.ENOENT, f"System V shared memory {key:#x}") from error
        first, second = KEY_WORDS.unpack(memory.read(KEY_WORDS.size))
        return cls(memory, (SystemVSemaphore(_signed(first)), SystemVSemaphore(_signed(second))))

    @property
    def description(self) -> list[Any]:
        return ["sysv", self._memory.key]

    def unlink(self) -> None:
        for semaphore in self.semaphores:
            with suppress(sysv_ipc.ExistentialError):
                semaphore.unlink()  # type: ignore[attr-defined]
        with suppress(sysv_ipc.ExistentialError):
            self._memory.remove()

    def close(self) -> None:
        if self._memory.attached:
            self.characters = (ctypes.c_char * 0)()
            self._memory.detach()


def attach(description: list[Any]) -> Segment:
    """Open the segment that ``description`` identifies. Raises OSError, or ValueError if the description is malformed."""
    match description:
        case ["posix", str(base), int(size)]:
            return PosixSegment(base, size, create=False)
        case ["sysv", int(key)]:
            return SystemVSegment.attach(key)
    raise ValueError(f"{description!r} does not describe a segment")


def sweep(directory: Path = _POSIX_DIRECTORY, seconds: float = math.inf) -> None:
    """Remove the segments and semaphores of executives that have exited.

    Any user can create names in the directory, possibly with malicious intent, so the sweep skips entries that it cannot remove
    and stops after ``seconds``.
    """
    end = time.monotonic() + seconds
    for path in directory.iterdir():
        if time.monotonic() > end:
            break
        match = _LEFTOVER.fullmatch(path.name)
        if match is not None and is_dead(int(match[1])):
            with suppress(OSError):
                path.unlink()
    try:
        table = _SYSTEM_V_TABLE.read_text()
    except OSError:  # /proc has only processes, or the kernel has no System V IPC.
        return
    for line in table.splitlines()[1:]:
        fields = line.split()
        key, creator = int(fields[0]), int(fields[4])
        # Check whether the creator is dead, since engines that are still exiting may have the segment mapped. A creator in
        # another pid namespace shows as 0.
        if key & ~_KEY_MASK == KEY_PREFIX and creator and is_dead(creator):
            with suppress(OSError, sysv_ipc.Error):
                _remove_system_v(key)


def _remove_system_v(key: int) -> None:
    """Remove a segment and any of its semaphores that remain; its owner may have died while removing them.

    Another user's segment is skipped, because it could name arbitrary semaphores.
    """
    memory = sysv_ipc.SharedMemory(key)
    words = KEY_WORDS.unpack(memory.read(KEY_WORDS.size)) if memory.size >= KEY_WORDS.size else ()
    memory.detach()
    if memory.cuid != os.geteuid() or not words:
        return
    for word in filter(None, words):  # A key is zero if the owner died before creating that semaphore.
        with suppress(FileNotFoundError, sysv_ipc.ExistentialError):
            SystemVSemaphore(_signed(word)).unlink()
    memory.remove()


def _semaphore_names(base: str) -> tuple[str, str]:
    return f"/{base}-e", f"/{base}-x"


def _unlink_posix(base: str) -> None:
    with suppress(posix_ipc.ExistentialError):
        posix_ipc.unlink_shared_memory(f"/{base}")
    for name in _semaphore_names(base):
        with suppress(posix_ipc.ExistentialError):
            posix_ipc.unlink_semaphore(name)


def _signed(word: int) -> int:
    """Convert an unsigned word from the segment to a signed key_t."""
    return word - (1 << 32) if word >= 1 << 31 else word
