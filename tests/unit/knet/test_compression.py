"""zstd comes from another library before Python 3.14, and both must keep to libknet's format and our limit."""

import sys

import pytest

from corosyncd.knet.compression import LIMIT, NUMBERS, PACKAGES, Compression, decompress

ZSTD = NUMBERS["zstd"]
FRAME_WITHOUT_SIZE = bytes.fromhex("28b52ffd 0058 090000") + b"x"


def packed(message, level=0):
    number, frame = Compression("zstd", 1, level).compress(message)
    assert number == ZSTD
    return frame


@pytest.mark.parametrize("level", [-131072, 0, 22])
def test_each_zstd_message_is_a_whole_frame(level):
    compression = Compression("zstd", 1, level)
    messages = [b"a" * 500, b"b" * LIMIT]
    results = [compression.compress(message) for message in messages]
    assert [decompress(number, data) if number else data for number, data in results] == messages


@pytest.mark.parametrize(
    "frame",
    [packed(bytes(LIMIT + 1)), packed(bytes(500))[:-1], FRAME_WITHOUT_SIZE, b""],
    ids=["large", "cut", "no size", "empty"],
)
def test_a_bad_zstd_frame_is_dropped(frame):
    assert decompress(ZSTD, frame) is None


def test_zstd_needs_a_package_only_where_the_standard_library_lacks_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "zstandard", None)
    assert (decompress(ZSTD, bytes.fromhex("28b52ffd 2001 090000") + b"x") == b"x") == ("zstd" not in PACKAGES)
