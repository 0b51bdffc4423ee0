"""The dictionary's keys in order, each with its value, revision and owner.

This is a B+ tree of two levels. The items are in *pages* of consecutive keys, and a sorted list holds their lower bounds.
A lookup is two binary searches, and an insertion or deletion moves only the rest of one page.

A page is four parallel arrays, so an item costs 32 bytes beside its key and value. Hash tables of the values and revisions, with
a sorted index, would cost about 100. A snapshot also joins and copies whole arrays, and creates no object per item.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, compress, islice, repeat
from operator import eq, lt, not_
from typing import Final

from coroipc.errors import InvalidParameter
from libcpg.replication.state.lock_table import Owner

PAGE_KEYS = 512
"""A page is split when it has more keys than this."""

Stored = tuple[bytes | None, int]
"""A key's value and revision: None and 0 if it is absent."""
_ABSENT: Final = None, 0
Place = tuple[int, int]
"""The number of a page, and an index in it. It is valid until the next insertion or deletion."""


class Page:
    """Items as parallel arrays. Only an ephemeral key has an owner."""

    __slots__ = ("keys", "owners", "revisions", "values")

    def __init__(self, keys: list[str], values: list[bytes], revisions: array[int], owners: list[Owner | None]) -> None:
        self.keys, self.values, self.revisions, self.owners = keys, values, revisions, owners

    def part(self, start: int, end: int) -> Page:
        return Page(self.keys[start:end], self.values[start:end], self.revisions[start:end], self.owners[start:end])

    def select(self, mask: list[bool]) -> Page:
        keys, values = list(compress(self.keys, mask)), list(compress(self.values, mask))
        return Page(keys, values, array("Q", compress(self.revisions, mask)), list(compress(self.owners, mask)))


class SortedItems(Mapping[str, bytes]):
    """Maps keys to values, in the order of the keys' code points. To change an item, ``find`` its place first."""

    def __init__(self, items: Page | None = None) -> None:
        """``items`` may have any size and any order."""
        items = _in_order(items or Page([], [], array("Q"), []))
        self._count = len(items.keys)
        self.pages = [items.part(start, start + PAGE_KEYS) for start in range(0, self._count, PAGE_KEYS)] or [items]
        self._bounds = [page.keys[0] for page in self.pages[1:]]

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[str]:
        return chain.from_iterable(page.keys for page in self.pages)

    def __getitem__(self, key: object) -> bytes:
        if not isinstance(key, str) or (value := self.find(key)[1]) is None:
            raise KeyError(key)
        return value

    def find(self, key: str) -> tuple[Place, bytes | None, int]:
        """Return the place where a key is or belongs, with its value and revision: None and 0 if it is absent."""
        number = bisect_right(self._bounds, key)
        page = self.pages[number]
        keys = page.keys
        index = bisect_left(keys, key)
        if index < len(keys) and keys[index] == key:
            return (number, index), page.values[index], page.revisions[index]
        return (number, index), None, 0

    def owner(self, place: Place) -> Owner | None:
        return self.pages[place[0]].owners[place[1]]

    def overwrite(self, place: Place, value: bytes, revision: int, owner: Owner | None) -> None:
        number, index = place
        page = self.pages[number]
        page.values[index], page.revisions[index], page.owners[index] = value, revision, owner

    def insert(self, place: Place, key: str, value: bytes, revision: int, owner: Owner | None) -> None:
        number, index = place
        page = self.pages[number]
        page.keys.insert(index, key)
        page.values.insert(index, value)
        page.revisions.insert(index, revision)
        page.owners.insert(index, owner)
        self._count += 1
        if (size := len(page.keys)) > PAGE_KEYS:
            self.pages[number : number + 1] = page.part(0, size // 2), page.part(size // 2, size)
            self._bounds.insert(number, page.keys[size // 2])

    def delete(self, place: Place) -> None:
        number, index = place
        page = self.pages[number]
        del page.keys[index], page.values[index], page.revisions[index], page.owners[index]
        self._count -= 1
        if not page.keys and self._bounds:
            del self.pages[number], self._bounds[max(number - 1, 0)]

    def delete_owned(self, owner: Owner) -> Iterator[tuple[list[str], list[bytes]]]:
        """Delete an owner's items, and yield their keys and values in order, a page at a time."""
        number = 0
        while number < len(self.pages):
            page = self.pages[number]
            number += 1
            if not any(page.owners) or owner not in page.owners:
                continue
            owned = list(map(eq, page.owners, repeat(owner)))
            rest = self.pages[number - 1] = page.select(list(map(not_, owned)))
            self._count -= len(page.keys) - len(rest.keys)
            if not rest.keys and self._bounds:
                number -= 1
                del self.pages[number], self._bounds[max(number - 1, 0)]
            yield list(compress(page.keys, owned)), list(compress(page.values, owned))

    def set_revisions(self, revision: int) -> None:
        """Give all keys the same revision."""
        for page in self.pages:
            page.revisions = array("Q", [revision]) * len(page.keys)

    def with_prefix(self, prefix: object, limit: object = None, after: object = None) -> dict[str, bytes]:
        """Return a copy of the first items whose keys start with ``prefix``, and are greater than ``after``.

        Raises TypeError and InvalidParameter.
        """
        if not isinstance(prefix, str):
            raise TypeError(f"expected a prefix as str, got {type(prefix).__name__}")
        if after is not None and not isinstance(after, str):
            raise TypeError(f"after: expected a key as str, got {type(after).__name__}")
        if limit is not None and (not isinstance(limit, int) or limit < 0):
            raise InvalidParameter(f"limit: expected a number of items or None, got {limit!r}")
        (first, start), _, _ = self.find(prefix if after is None else max(prefix, after + "\0"))
        found: dict[str, bytes] = {}
        for number in range(first, len(self.pages)):
            page = self.pages[number]
            end = end_of_prefix(page.keys, prefix, start)
            if limit is not None:
                end = min(end, start + limit - len(found))
            found.update(zip(page.keys[start:end], page.values[start:end], strict=True))
            if end < len(page.keys):
                break
            start = 0
        return found

    def differences(self, later: SortedItems) -> Iterator[tuple[str, Stored, Stored]]:
        """Yield, in order, each key whose value or revision differs in ``later``, with those here and those there."""
        olds, news = self._items(), later._items()
        old, new = next(olds, None), next(news, None)
        while old or new:
            if old and new and old[0] == new[0]:
                if old != new:
                    yield old[0], old[1:], new[1:]
                old, new = next(olds, None), next(news, None)
            elif old and (not new or old[0] < new[0]):
                yield old[0], old[1:], _ABSENT
                old = next(olds, None)
            elif new:
                yield new[0], _ABSENT, new[1:]
                new = next(news, None)

    def _items(self) -> Iterator[tuple[str, bytes, int]]:
        return chain.from_iterable(zip(page.keys, page.values, page.revisions, strict=True) for page in self.pages)


def end_of_prefix(texts: Sequence[str], prefix: str, start: int) -> int:
    """Return the index after the sorted ``texts`` that start with ``prefix``. None from ``start`` on may be less than it."""
    return bisect_left(texts, True, start, key=lambda text: not text.startswith(prefix))


def _in_order(items: Page) -> Page:
    keys = items.keys
    if all(map(lt, keys, islice(keys, 1, None))):
        return items
    order = sorted(range(len(keys)), key=keys.__getitem__)
    values, revisions, owners = items.values, items.revisions, items.owners
    return Page(
        [keys[i] for i in order],
        [values[i] for i in order],
        array("Q", [revisions[i] for i in order]),
        [owners[i] for i in order],
    )
