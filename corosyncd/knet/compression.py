"""Message compression with libknet's algorithms.

lzo2 is unsupported, as it has no common Python library. Libraries are imported on first use. Source: docs/protocol/knet.md §6.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib import import_module
from typing import Final

from corosyncd.knet import DEFAULT_COMPRESSION_THRESHOLD
from corosyncd.knet.packets import HEADER_SIZE, LARGEST_MESSAGE

NUMBERS: Final = {"none": 0, "zlib": 1, "lz4": 2, "lz4hc": 3, "lzma": 5, "bzip2": 6, "zstd": 7}
PACKAGES: Final = {"lz4": "lz4", "lz4hc": "lz4", **({"zstd": "zstandard"} if sys.version_info < (3, 14) else {})}
"""The packages of the models that are not in the standard library."""
LIMIT: Final = LARGEST_MESSAGE + HEADER_SIZE
"""Maximum size of a decompressed message in bytes."""


class CompressionCounters:
    """Message and byte counts for compression or decompression."""

    def __init__(self) -> None:
        self.packets = self.original_bytes = self.size_bytes = 0

    def add(self, original: bytes, packed: bytes) -> None:
        """Count one message."""
        self.packets += 1
        self.original_bytes += len(original)
        self.size_bytes += len(packed)


class Compression:
    """The compressor for outgoing messages."""

    def __init__(self, model: str, threshold: int, level: int) -> None:
        """``level`` must be valid for the model; 0 is its default. Raises ImportError if the library is not installed."""
        self._number = NUMBERS[model]
        self.enabled = self._number != 0
        self._threshold = threshold or DEFAULT_COMPRESSION_THRESHOLD
        self._pack = _packer(model, level)

    def compress(self, message: bytes) -> tuple[int, bytes]:
        """Return the algorithm number and the compressed message, or 0 and the original if it is short or incompressible."""
        if not self._number or len(message) <= self._threshold:
            return 0, message
        packed = self._pack(message)
        return (self._number, packed) if len(packed) < len(message) else (0, message)


def why_unusable(model: str, level: int = 0) -> str:
    """Compress a trial message, and return the reason if that fails."""
    if model not in NUMBERS:
        return "unknown model"
    try:
        _packer(model, level)(bytes(DEFAULT_COMPRESSION_THRESHOLD))
    except Exception as error:  # Each library has its own exception types, and may be missing or broken.
        return str(error) or type(error).__name__
    return ""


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
        if sys.version_info >= (3, 14):
            from compression import zstd

            compressor = zstd.ZstdCompressor(level or 3)
            return lambda message: compressor.compress(message, compressor.FLUSH_FRAME)
        else:
            import zstandard

            compress: Callable[[bytes], bytes] = zstandard.ZstdCompressor(level=level or 3, write_content_size=True).compress
            return compress
    return lambda message: message


def decompress(number: int, packed: bytes) -> bytes | None:
    """Return the decompressed message, or None if it is corrupt, too large or uses an unavailable algorithm."""
    unpack = _UNPACK.get(number)
    if unpack is None:
        return None
    try:
        return unpack(packed)
    except Exception:  # Each library has its own exception types, and may not be installed.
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
    """The frame must state its size, since the library otherwise allocates whatever window the sender has asked for."""
    if sys.version_info >= (3, 14):
        from compression import zstd

        size = zstd.get_frame_info(packed).decompressed_size
        return _bounded("compression.zstd", "ZstdDecompressor", packed) if size is not None and size <= LIMIT else None
    else:
        import zstandard

        if not 0 <= zstandard.frame_content_size(packed) <= LIMIT:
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
