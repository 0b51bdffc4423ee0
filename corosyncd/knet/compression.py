"""Compression of whole messages, by the algorithms that libknet numbers.

Source: docs/protocol/knet.md §6. lzo2 has no library in common use. A node that compresses nothing loads none of the libraries.
"""

from __future__ import annotations

from collections.abc import Callable
from importlib import import_module
from typing import Any, Final

from corosyncd.knet.packets import HEADER_SIZE, LARGEST_MESSAGE

NUMBERS: Final = {"none": 0, "zlib": 1, "lz4": 2, "lz4hc": 3, "lzma": 5, "bzip2": 6, "zstd": 7}
DEFAULT_THRESHOLD: Final = 100
"""Bytes; shorter messages are not worth it."""
LIMIT: Final = LARGEST_MESSAGE + HEADER_SIZE
"""Bytes that a message may have when it is unpacked."""


class CompressionCounters:
    """Messages that were compressed in one direction, and their bytes before and after."""

    def __init__(self) -> None:
        self.packets = self.original_bytes = self.size_bytes = 0

    def add(self, original: bytes, packed: bytes) -> None:
        """Count one message."""
        self.packets += 1
        self.original_bytes += len(original)
        self.size_bytes += len(packed)


class Compression:
    """What this node sends with."""

    def __init__(self, model: str, threshold: int, level: int) -> None:
        """``level`` must be valid for the model; 0 is its default. Raises ImportError if the library is not installed."""
        self._number = NUMBERS[model]
        self.enabled = self._number != 0
        self._threshold = threshold or DEFAULT_THRESHOLD
        self._pack = _packer(model, level)

    def compress(self, message: bytes) -> tuple[int, bytes]:
        """The algorithm's number and the packed message; 0 and the message itself where it is short, or would not shrink."""
        if not self._number or len(message) <= self._threshold:
            return 0, message
        packed = self._pack(message)
        return (self._number, packed) if len(packed) < len(message) else (0, message)


def is_available(model: str) -> bool:
    """Return whether the model exists and its library is installed."""
    try:
        _packer(model, 0)
    except ImportError:
        return False
    return model in NUMBERS


def _packer(model: str, level: int) -> Callable[[bytes], bytes]:
    if model == "zlib":
        import zlib

        return lambda message: zlib.compress(message, level or zlib.Z_DEFAULT_COMPRESSION)
    if model == "bzip2":
        import bz2

        return lambda message: bz2.compress(message, level or 1)
    if model == "lzma":
        import lzma

        # A preset's own dictionary would allocate up to 674 MiB for every message.
        filters = [{"id": lzma.FILTER_LZMA2, "preset": level, "dict_size": LARGEST_MESSAGE}]
        return lambda message: lzma.compress(message, check=lzma.CHECK_NONE, filters=filters)
    if model in ("lz4", "lz4hc"):
        import lz4.block

        options = (
            {"mode": "fast", "acceleration": max(level, 1)}
            if model == "lz4"
            else {"mode": "high_compression", "compression": level}
        )
        pack: Callable[..., bytes] = lz4.block.compress
        return lambda message: pack(message, store_size=False, **options)
    if model == "zstd":
        import zstandard

        compressor: Any = zstandard.ZstdCompressor(level=level or 3, write_content_size=True)
        return lambda message: compressor.compress(message)
    return lambda message: message


def decompress(number: int, packed: bytes) -> bytes | None:
    """The message; None where it is damaged, longer than a message can be, or packed in a way that this node cannot undo."""
    unpack = _UNPACK.get(number)
    if unpack is None:
        return None
    try:
        return unpack(packed)
    except Exception:  # Each library has errors of its own, and a missing one is no reason to stop.
        return None


def _bounded(library: str, decompressor: str, packed: bytes) -> bytes | None:
    unpacker = getattr(import_module(library), decompressor)()
    message: bytes = unpacker.decompress(packed, LIMIT)
    return message if unpacker.eof else None


def _unpack_lz4(packed: bytes) -> bytes:
    import lz4.block

    message: bytes = lz4.block.decompress(packed, uncompressed_size=LIMIT)
    return message


def _unpack_zstd(packed: bytes) -> bytes | None:
    import zstandard

    size = zstandard.frame_content_size(packed)
    if not 0 <= size <= LIMIT:
        return None
    message: bytes = zstandard.ZstdDecompressor().decompress(packed, max_output_size=LIMIT)
    return message


_UNPACK: Final[dict[int, Callable[[bytes], bytes | None]]] = {
    NUMBERS["zlib"]: lambda packed: _bounded("zlib", "decompressobj", packed),
    NUMBERS["lz4"]: _unpack_lz4,
    NUMBERS["lz4hc"]: _unpack_lz4,
    NUMBERS["lzma"]: lambda packed: _bounded("lzma", "LZMADecompressor", packed),
    NUMBERS["bzip2"]: lambda packed: _bounded("bz2", "BZ2Decompressor", packed),
    NUMBERS["zstd"]: _unpack_zstd,
}
