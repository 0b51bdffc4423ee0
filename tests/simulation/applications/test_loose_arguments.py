"""Arguments that work in the pure library, although their types differ from the annotations, also work in the compiled one."""

from fractions import Fraction

import pytest

from libcpg.replication import AsyncLock, AsyncReplica, AsyncReplicatedDictionary, CommandFailed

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
async def test_a_key_that_is_not_text_is_absent(simulated_cluster, key):
    async def use(shared):
        await shared.set("key", b"value")
        return await shared.get(key), await shared.entry(key)

    assert await on_both_nodes(simulated_cluster, use) == (None, None)


async def test_grace_is_any_number(simulated_cluster):
    async def use(shared):
        async with (lock := AsyncLock(shared, "lock", grace=Fraction(11, 2))):
            return lock.held

    assert await on_both_nodes(simulated_cluster, use) is True
