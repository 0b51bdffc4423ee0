"""Arguments that work in the pure library, although their types differ from the annotations, also work in the compiled one.

Wrong ones get the same error in both.
"""

import asyncio
import math
import re
from decimal import Decimal
from fractions import Fraction
from typing import get_type_hints

import pytest

from libcpg.replication import (
    AsyncLock,
    AsyncReplica,
    AsyncReplicatedDictionary,
    Change,
    CommandFailed,
    Entry,
    Holder,
    InvalidParameter,
)

pytestmark = pytest.mark.simulation


class Echo:
    def apply(self, command):
        return command

    def snapshot(self):
        return b""

    def restore(self, snapshot):
        pass


def dictionary(create=True):
    return AsyncReplicatedDictionary("group", [1, 2], create=create, state_directory=None)


async def on_both_nodes(simulated_cluster, use, create=(True, True)):
    """Return the result of ``use`` on node 1, while node 2 serves."""

    async def serve():
        async with dictionary(create[1]) as shared:
            await shared.wait_keys_lost()

    async def main():
        async with dictionary(create[0]) as shared:
            return await use(shared)

    cluster = simulated_cluster(2)
    cluster.spawn(2, serve)
    return await cluster.spawn(1, main).wait()


async def test_create_is_any_truth_value(simulated_cluster):
    """As in ``create=os.environ.get("CREATE")``."""
    assert await on_both_nodes(simulated_cluster, lambda shared: shared.items(), create=("yes", None)) == {}


@pytest.mark.parametrize("strict", [0, 1])
async def test_strict_results_is_any_truth_value(simulated_cluster, strict):
    async def refuses_a_pickle():
        async with AsyncReplica("group", Echo(), [1], create=True, state_directory=None, strict_results=strict) as replica:
            try:
                await replica.submit(b"\x80\4K\1.")
            except CommandFailed:
                return True
            return False

    assert await simulated_cluster(1).spawn(1, refuses_a_pickle).wait() is bool(strict)


@pytest.mark.parametrize("key", [None, 1, b"key"])
async def test_key_that_is_not_text_is_refused_in_the_librarys_words(simulated_cluster, key):
    async def use(shared):
        for call in (
            shared.get(key),
            shared.entry(key),
            shared.set(key, b""),
            shared.delete(key),
            shared.compare_and_set(key, None, b""),
            shared.replace(key, 0, b""),
            shared.update({key: b""}),
            shared.update({}, expected={key: 0}),
        ):
            with pytest.raises(TypeError, match=f"^expected a key as str, got {type(key).__name__}$"):
                await call

    await on_both_nodes(simulated_cluster, use)


async def test_value_that_is_not_bytes_is_refused_in_the_librarys_words(simulated_cluster):
    async def use(shared):
        for call in (
            shared.set("key", "text"),
            shared.compare_and_set("key", "text", b""),
            shared.compare_and_set("key", None, "text"),
            shared.replace("key", 0, "text"),
            shared.update({"key": "text"}),
            shared.update({}, expected={"key": "text"}),
        ):
            with pytest.raises(TypeError, match=r"^expected a value as bytes, got str$"):
                await call

    await on_both_nodes(simulated_cluster, use)


@pytest.mark.parametrize(("kind", "field", "hint"), [(Entry, "owner", int), (Change, "value", bytes), (Holder, "token", int)])
def test_optional_field_keeps_its_annotation(kind, field, hint):
    assert get_type_hints(kind)[field] == hint | None


async def test_grace_is_any_number(simulated_cluster):
    async def use(shared):
        async with (lock := AsyncLock(shared, "lock", grace=Fraction(11, 2))):
            return lock.held

    assert await on_both_nodes(simulated_cluster, use) is True


@pytest.mark.parametrize("seconds", [0, "2", Decimal(2), 10**400], ids=["zero", "text", "Decimal", "huge"])
def test_wrong_failure_timeout_is_shown_as_it_was_given(seconds):
    with pytest.raises(InvalidParameter, match=re.escape(f"seconds, got {seconds!r}:")):
        AsyncReplica("group", Echo(), [1], state_directory=None, failure_timeout=seconds)


async def test_key_is_its_text_even_if_its_class_encodes_differently(simulated_cluster):
    class Loud(str):
        def encode(self):
            return b"KEY"

    async def use(shared):
        await shared.set(Loud("key"), b"value")
        return await shared.get(Loud("key"))

    assert await on_both_nodes(simulated_cluster, use) == b"value"


async def test_waits_accept_an_endless_timeout(simulated_cluster):
    async def use(shared):
        watch, token = await shared.watch(timeout=math.inf), await AsyncLock(shared, "lock").acquire(math.inf)
        change, _ = await asyncio.gather(
            watch.next_change(math.inf), shared.set("key", b"", math.inf, ephemeral=True, lock=token)
        )
        lost, _ = await asyncio.gather(shared.wait_keys_lost(timeout=math.inf), shared.aclose())
        return change.key, lost

    assert await on_both_nodes(simulated_cluster, use) == ("key", {"key"})
