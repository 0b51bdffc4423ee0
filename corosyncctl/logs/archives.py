"""Visits the files in folders and archives. Nothing is extracted, so a member's name is never used as a path."""

from __future__ import annotations

import io
import os
import sys
import tarfile
import time
import zipfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Final, NamedTuple

from corosyncctl.logs.files import LONGEST_LINE, Source, decompressed
from corosyncctl.logs.skipped import Skipped
from corosyncctl.tool import Failed

STANDARD_INPUT: Final = "-"
MAXIMUM_FILES: Final = 1_000_000
MAXIMUM_DEPTH: Final = 3
LARGEST_INPUT: Final = 64 << 30
"""The limit on the bytes of all files together, after decompression."""
LARGEST_BUFFERED_ZIP: Final = 256 << 20
"""A zip archive has its index at the end, so one in a pipe or in another archive is held in memory."""
_DAMAGE: tuple[type[Exception], ...] = (tarfile.TarError, zipfile.BadZipFile, zlib.error, EOFError, RuntimeError, ValueError)
with suppress(ImportError):  # Python can be built without it.
    from lzma import LZMAError

    _DAMAGE += (LZMAError,)


class TooMuch(Failed):
    """The input as a whole exceeds a limit."""


class File(NamedTuple):
    """A decompressed file, which can be read only during its visit."""

    name: str
    content: Source
    modified: float
    skipped: Skipped


class BoundedHeader(tarfile.TarInfo):
    """Refuses a large extended header, which tarfile would read into memory."""

    def _proc_member(self, archive: tarfile.TarFile) -> tarfile.TarInfo:
        # tarfile names this as the hook for subclasses. Recent releases no longer call the public frombuf.
        if not self.isreg() and self.size > LONGEST_LINE:
            raise tarfile.ReadError("an extended header is too large")
        return super()._proc_member(archive)  # type: ignore[misc, no-any-return]


class Walk:
    """Passes each file to ``visit``. A file that cannot be read does not stop the walk."""

    def __init__(self, visit: Callable[[File], None], progress: Callable[[str, int], None]) -> None:
        """``progress`` receives the current file's name and the number of bytes read so far."""
        self.problems: list[tuple[str, str]] = []
        """The names of the files that were not read in full, with the reasons."""
        self._visit, self._progress = visit, progress
        self._files = self._bytes = 0

    def path(self, name: str) -> None:
        """Visit a file, folder or archive, or standard input. Raises TooMuch, and OSError if it cannot be opened."""
        if name == STANDARD_INPUT:
            self._file("stdin", sys.stdin.buffer, time.time(), 0)
        elif os.path.isdir(name):
            self._folder(name)
        else:
            with open(name, "rb") as file:
                self._file(name, file, os.fstat(file.fileno()).st_mtime, 0)

    def _folder(self, top: str) -> None:
        def unreadable(error: OSError) -> None:
            self.problems.append((error.filename, str(error.strerror)))

        root = os.path.realpath(top)
        for folder, folders, names in os.walk(top, onerror=unreadable):
            folders.sort()
            for path in (Path(folder, name) for name in sorted(names + folders)):
                with self._noting(str(path)):
                    if path.is_symlink():
                        # In a report from another host, an absolute link would lead to this host's own files.
                        if path.exists() and not path.resolve().is_relative_to(root):
                            raise Failed("is a link that leaves the folder; name it to have it read")
                    elif path.is_file():
                        self.path(os.path.join(".", path) if str(path) == STANDARD_INPUT else str(path))

    @contextmanager
    def _noting(self, name: str) -> Iterator[None]:
        try:
            yield
        except TooMuch:
            raise
        except Failed as error:
            self.problems.append((name, str(error).removeprefix(f"{name} ")))
        except OSError as error:
            self.problems.append((name, error.strerror or str(error)))
        except _DAMAGE as error:
            self.problems.append((name, f"is damaged or encrypted: {error}"))

    def _file(self, name: str, file: IO[bytes], modified: float, depth: int) -> None:
        self._count()
        skipped = Skipped()
        with self._noting(name):
            content = decompressed(file, name, skipped)
            content.on_read = lambda size: self._advance(name, size)
            is_tar, is_zip = content.head[257:263] in (b"ustar\0", b"ustar "), content.head.startswith(b"PK\x03\x04")
            if not is_tar and not is_zip:
                self._visit(File(name, content, modified, skipped))
            elif depth >= MAXIMUM_DEPTH:
                raise Failed(f"is an archive inside {depth} others; extract it first")
            elif is_tar:
                self._tar(name, content, depth + 1)
            else:
                is_plain = not depth and not content.compressed and file.seekable()
                self._zip(name, file if is_plain else _buffered(content), depth + 1)
        if skipped.damage:
            self.problems.append((name, f"was read only up to the damage: {skipped.damage}"))

    def _tar(self, name: str, content: Source, depth: int) -> None:
        content.limit, content.on_read = LARGEST_INPUT, None
        with tarfile.open(fileobj=io.BufferedReader(content), mode="r|", tarinfo=BoundedHeader, bufsize=1 << 16) as archive:
            while entry := archive.next():
                archive.members.clear()  # type: ignore[attr-defined]  # tarfile would keep every header.
                if entry.isfile() and (file := archive.extractfile(entry)):
                    self._file(f"{name}/{entry.name.removeprefix('./')}", file, entry.mtime, depth)
                else:
                    self._count()

    def _zip(self, name: str, file: IO[bytes], depth: int) -> None:
        with zipfile.ZipFile(file) as archive:
            for entry in archive.infolist():
                if not entry.is_dir():
                    with self._noting(inner := f"{name}/{entry.filename}"), archive.open(entry) as member:
                        self._file(inner, member, time.mktime((*entry.date_time, 0, 0, -1)), depth)

    def _count(self) -> None:
        self._files += 1
        if self._files > MAXIMUM_FILES:
            raise TooMuch(f"there are more than {MAXIMUM_FILES} files; name only the logs")

    def _advance(self, name: str, size: int) -> None:
        self._bytes += size
        if self._bytes > LARGEST_INPUT:
            raise TooMuch(f"the files have more than {LARGEST_INPUT >> 30} GiB; name only the logs")
        self._progress(name, self._bytes)


def _buffered(content: Source) -> IO[bytes]:
    buffer = io.BytesIO()
    while data := content.read(1 << 16):
        buffer.write(data)
        if buffer.tell() > LARGEST_BUFFERED_ZIP:
            raise Failed(f"is a zip archive of more than {LARGEST_BUFFERED_ZIP >> 20} MiB; save it as a file of its own")
    return buffer
