"""Turns a byte stream into numbered lines: decompression, encodings, line ends and the journal's multi-line formats."""

from __future__ import annotations

import codecs
import io
import json
import re
import sys
from collections.abc import Callable, Iterator
from importlib import import_module
from typing import IO, Any, Final

from corosyncctl.logs.sieve import Sieve
from corosyncctl.logs.skipped import Reason, Skipped
from corosyncctl.tool import Failed

LONGEST_LINE: Final = 1 << 20
"""The maximum line length in characters. The longest entry of a flight record is a quarter of this."""
LARGEST_LOG: Final = 4 << 30
"""The maximum size of a log in bytes, after decompression."""
_CHUNK: Final = 1 << 18
_HEAD: Final = 512
_LAYERS: Final = 3
"""The limit on nested compression, which occurs if a logrotate pattern matches its own output."""
_ZSTD: Final = "compression.zstd" if sys.version_info >= (3, 14) else "zstandard"
_COMPRESSED: Final = {
    b"\x28\xb5\x2f\xfd": _ZSTD,
    b"\x50\x2a\x4d\x18": _ZSTD,
    b"\x1f\x8b": "gzip",
    b"\xfd7zXZ\0": "lzma",
    b"BZh": "bz2",
}
_UNSUPPORTED: Final = {
    rb"\x04\x22\x4d\x18": "is compressed with lz4; decompress it first: lz4 -d",
    rb"PK\x03\x04": "is a zip archive; extract the log first",
    rb".{257}ustar[\0 ]": "is a tar archive; extract the log first, or use corosyncctl explain",
    rb"7z\xbc\xaf\x27\x1c|Rar!\x1a\x07": "is a 7z or RAR archive; extract it first",
    rb"LPKSHHRH": "is a binary journal; convert it first: journalctl -o json --file",
}
_EXPORTED: Final = frozenset(
    {b"__REALTIME_TIMESTAMP", b"_SOURCE_REALTIME_TIMESTAMP"}
    | {b"_BOOT_ID", b"_HOSTNAME", b"_COMM", b"_PID", b"SYSLOG_IDENTIFIER", b"PRIORITY", b"MESSAGE"}
)

Lines = Iterator[tuple[int, str]]


class Source(io.RawIOBase):
    """A stream whose first bytes can be inspected, even if it is a pipe. Damaged compressed data is treated as EOF."""

    def __init__(self, file: IO[bytes], name: str, skipped: Skipped, compressed: bool) -> None:
        self._file, self._name, self._skipped, self.compressed = file, name, skipped, compressed
        self.limit = LARGEST_LOG
        self.on_read: Callable[[int], None] | None = None
        self._size = 0
        self._ended = False
        self.head = b""
        while len(self.head) < _HEAD and (more := self._read(_HEAD)):
            self.head += more
        self._unread = self.head

    @property
    def is_binary(self) -> bool:
        """Whether the first bytes are not those of a log."""
        return not self.head.startswith(b"__") and len(re.findall(b"[\1-\10]", self.head)) > 4

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._unread or self._read(len(buffer))
        count = min(len(data), len(buffer))
        buffer[:count], self._unread = data[:count], data[count:]
        return count

    def _read(self, size: int) -> bytes:
        if self._ended:
            return b""
        try:
            # Unlike read, read1 does not discard the good data that precedes an error.
            data: bytes = getattr(self._file, "read1", self._file.read)(size)
        except Exception as error:  # Each decompressor has its own exception types.
            if not self.compressed:
                raise
            self._skipped.damage = self._skipped.damage or str(error)
            data = b""
        self._ended, self._size = not data, self._size + len(data)
        if self.on_read:
            self.on_read(len(data))
        if self._size > self.limit:
            raise Failed(f"{self._name} has more than {self.limit >> 30} GiB; extract the lines of interest first")
        return data


def lines_of(file: IO[bytes], name: str, skipped: Skipped) -> Lines:
    """Yield the lines, and each multi-line JSON or journal entry as one line of JSON. Raises Failed, OSError."""
    return lines_in(decompressed(file, name, skipped), name, skipped)


def lines_in(source: Source, name: str, skipped: Skipped) -> Lines:
    """Like ``lines_of``, for a stream that is already decompressed."""
    for magic, problem in _UNSUPPORTED.items():
        if re.match(magic, source.head, re.DOTALL):
            raise Failed(f"{name} {problem}")
    if source.head.startswith((b"__CURSOR=", b"__REALTIME_TIMESTAMP=")):
        return _exported(io.BufferedReader(source), skipped)
    encoding = "utf-16" if source.head.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8"
    return _joined(_split(io.TextIOWrapper(io.BufferedReader(source), encoding, errors="replace"), skipped), skipped)


def decompressed(file: IO[bytes], name: str, skipped: Skipped) -> Source:
    """Undo any compression. Raises Failed, OSError."""
    source = Source(file, name, skipped, compressed=False)
    for _ in range(_LAYERS):
        module = next((module for magic, module in _COMPRESSED.items() if source.head.startswith(magic)), None)
        if module is None:
            break
        try:
            source.limit = sys.maxsize  # The limit applies to the decompressed data.
            source = Source(import_module(module).open(io.BufferedReader(source)), name, skipped, compressed=True)
        except ImportError:
            raise Failed(f"{name} is compressed, and this Python lacks the module {module}; decompress it first") from None
    return source


def _split(text: IO[str], skipped: Skipped) -> Lines:
    """Split into lines, treating NULs as a line break. A crash or ``copytruncate`` can leave a run of them in a file."""
    number, pending, too_long = 1, "", False
    sieve = Sieve(skipped)
    while chunk := text.read(_CHUNK):
        block, newline, pending = (pending + chunk).rpartition("\n")
        if newline and not too_long and len(block) <= LONGEST_LINE and "\0" not in block:
            yield from sieve.sifted(block, number)
            number += block.count("\n") + 1
            continue
        if newline:
            yield from sieve.last_dropped()  # NULs are the mark of a reset, so a boot may follow.
        for line in block.split("\n") if newline else ():
            if too_long or len(line) > LONGEST_LINE:
                skipped.add(Reason.TOO_LONG, number)
            elif "\0" in line:
                yield from ((number, part) for part in re.split("\0+", line))
            else:
                yield number, line
            number, too_long = number + 1, False
        if "\0" in pending:
            pending = re.sub("\0+", "\0", pending)
        if len(pending) > LONGEST_LINE:
            pending, too_long = "", True
    if too_long:
        skipped.add(Reason.TOO_LONG, number)
    else:
        yield from ((number, part) for part in pending.split("\0"))


def _joined(lines: Lines, skipped: Skipped) -> Lines:
    """Join the lines of indented JSON objects, as ``journalctl -o json-pretty`` and ``jq`` print them."""
    first, parts, size = 0, list[str](), 0
    for number, line in lines:
        line = line.lstrip("\ufeff")  # Each of several concatenated files may have its own byte order mark.
        if parts and (size > LONGEST_LINE or not line.startswith((" ", "\t", "}"))):
            skipped.add(Reason.MALFORMED, first)
            parts = []
        if parts:
            parts.append(line)
            size += len(line)
            if line.startswith("}"):
                yield first, "".join(parts)
                parts = []
        elif line.rstrip() == "{":
            first, parts, size = number, [line], 0
        else:
            yield number, line
    if parts:
        skipped.add(Reason.MALFORMED, first)


def _exported(file: IO[bytes], skipped: Skipped) -> Lines:
    """Parse the journal export format: ``NAME=value`` lines, or a name followed by a 64-bit length and binary data."""
    entry: dict[str, str] = {}
    number = message = 0
    while line := file.readline(LONGEST_LINE):
        number += 1
        name, equals, value = line.rstrip(b"\r\n").partition(b"=")
        if not name:
            if entry:
                yield message, json.dumps(entry)
            entry = {}
            continue
        if len(line) == LONGEST_LINE:
            while line and not line.endswith(b"\n"):
                line = file.readline(LONGEST_LINE)
            continue
        if name == b"MESSAGE" or not entry:
            message = number
        if not equals:
            left = int.from_bytes(file.read(8), "little") + 1
            value = file.read(min(left, LONGEST_LINE))
            left, number = left - len(value), number + value.count(b"\n")
            while left and (more := file.read(min(left, _CHUNK))):
                left -= len(more)
            if left:
                skipped.damage = f"the field at line {number} is incomplete"
                return
        if name in _EXPORTED:
            entry[name.decode()] = value.decode(errors="replace")
    if entry:
        yield message, json.dumps(entry)
