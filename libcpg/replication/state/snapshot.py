"""The format of a dictionary's snapshot.

It is a list, as ``wire.pack_list`` encodes it, of a header, then all keys, then all values. The keys may have any order. The
header holds the dictionary's revision. After the upgrade, the keys' revisions and the *extensions* follow, which are a JSON
object. Its member ``owners`` lists each ephemeral key's index, node id and incarnation.

The list is written and read as a stream. Building it in memory would take several times the size of the state.
"""

from __future__ import annotations

import json
import struct
from array import array
from collections.abc import Mapping
from functools import cache
from io import BytesIO
from itertools import compress
from typing import Any, Final, NamedTuple

from libcpg.replication.protocol.wire import NUMBER
from libcpg.replication.state.lock_table import Owner, shared_owner
from libcpg.replication.state.sorted_items import Page, SortedItems

_START: Final = struct.Struct("<II")
"""The length of the list, and that of the header. The lengths of the keys and values follow."""


class Contents(NamedTuple):
    revision: int
    items: Page
    extensions: dict[str, Any] | None
    """The extensions other than the owners; None before the upgrade."""
    size: int
    """The size of the keys and values, with their lengths."""


def pack_snapshot(revision: int, items: SortedItems, others: Mapping[str, object] | None) -> bytes:
    """``others`` has the extensions other than the owners, and is None before the upgrade."""
    extensions = b"" if others is None else _pack_extensions(items, others)
    revisions = [page.revisions for page in items.pages] if extensions else []
    stream = BytesIO()
    stream.write(_START.pack(1 + 2 * len(items), NUMBER.size * (1 + sum(map(len, revisions))) + len(extensions)))
    for page in items.pages:
        is_ascii = all(map(str.isascii, page.keys))
        stream.write(array("I", list(map(len, page.keys if is_ascii else map(str.encode, page.keys)))))
    stream.writelines(array("I", list(map(len, page.values))) for page in items.pages)
    stream.writelines([NUMBER.pack(revision), *revisions, extensions])
    stream.writelines("".join(page.keys).encode() for page in items.pages)
    for page in items.pages:
        stream.writelines(page.values)
    return stream.getvalue()


def unpack_snapshot(snapshot: bytes) -> Contents:
    """Raises MALFORMED."""
    length, header_size = _START.unpack_from(snapshot)
    count, stream = length // 2, BytesIO(snapshot)
    stream.seek(_START.size)
    key_sizes, value_sizes = array("I", stream.read(4 * count)), array("I", stream.read(4 * count))
    size = 8 * count + sum(key_sizes) + sum(value_sizes)
    if (end := _START.size + header_size + size) != len(snapshot):
        raise ValueError(f"a snapshot ends at byte {end} of {len(snapshot)}")
    header = stream.read(header_size)
    (revision,), extensions_start = NUMBER.unpack_from(header), NUMBER.size * (1 + count)
    revisions = array("Q", header[NUMBER.size : extensions_start] or bytes(NUMBER.size * count))
    extensions = json.loads(header[extensions_start:] or b"null")
    owners: list[Owner | None] = [None] * count
    for index, node, incarnation in extensions.pop("owners") if extensions else ():
        owners[index] = shared_owner(node, incarnation)
    keys = list(map(bytes.decode, map(stream.read, key_sizes)))
    return Contents(revision, Page(keys, list(map(stream.read, value_sizes)), revisions, owners), extensions, size)


def _pack_extensions(items: SortedItems, others: Mapping[str, object]) -> bytes:
    """The owners are formatted here, because ``json`` would need seconds for a million keys."""
    template = cache("[%d, {0[0]}, {0[1]}]".format)
    parts, first = [], 0
    for page in items.pages:
        if any(page.owners):
            indexes = tuple(compress(range(first, first + len(page.keys)), page.owners))
            parts.append(", ".join(map(template, filter(None, page.owners))) % indexes)
        first += len(page.keys)
    return f'{{"owners": [{", ".join(parts)}], {json.dumps(others)[1:]}'.encode()
