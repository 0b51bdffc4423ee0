"""The state machine and the callbacks of an ``AsyncReplica`` see the context variables of ``connect``, and no caller's."""

import asyncio
import decimal
from contextvars import ContextVar

import pytest

from libcpg import BadOperation
from libcpg.replication import AsyncLock, AsyncReplica, AsyncReplicatedDictionary

pytestmark = pytest.mark.simulation
variable = ContextVar("variable")


class Recorder:
    """A state machine that notes what each of its calls sees."""

    def __init__(self):
        self.seen = set()

    def note(self, call):
        self.seen.add((call, variable.get(), decimal.getcontext().prec))
        return b""

    def apply(self, command):
        return self.note("apply")

    def snapshot(self):
        return self.note("snapshot")

    def restore(self, snapshot):
        self.note("restore")
        variable.set("restore")


def set_context(value, precision):
    variable.set(value)
    decimal.getcontext().prec = precision


async def test_state_machine_sees_the_settings_at_connect(simulated_cluster, tmp_path):
    async def main():
        for _ in range(2):
            decimal.setcontext(decimal.Context())
            set_context("startup", 50)
            async with AsyncReplica(
                "group", machine, [1], create=True, state_directory="/state", on_change=lambda _: machine.note("on_change")
            ) as replica:
                assert variable.get() == "startup"
                set_context("handler", 3)
                await replica.submit(b"command")
                await replica.backup(tmp_path / "backup")

    machine = Recorder()
    await simulated_cluster(1).spawn(1, main).wait()
    assert machine.seen == {(call, "startup", 50) for call in ("apply", "snapshot", "restore", "on_change")}


async def test_callbacks_of_a_dictionary_see_no_caller(simulated_cluster):
    async def main():
        decimal.setcontext(decimal.Context())
        set_context("startup", 50)
        async with AsyncReplicatedDictionary(
            "group", [1], create=True, state_directory=None, on_keys_lost=lambda _: recorder.note("on_keys_lost")
        ) as shared:
            set_context("handler", 3)
            token = await AsyncLock(shared, "job", on_lost=lambda: recorder.note("on_lost")).acquire()
            await shared.set("key", b"", ephemeral=True, lock=token)

    recorder = Recorder()
    await simulated_cluster(1).spawn(1, main).wait()
    assert recorder.seen == {(call, "startup", 50) for call in ("on_lost", "on_keys_lost")}


async def test_replica_that_connects_inside_a_block_does_not_inherit_it(simulated_cluster):
    async def main():
        def on_change(status):
            writes.append(asyncio.create_task(shared.set("key", b"")))

        shared, writes = AsyncReplicatedDictionary("group", [1], create=True, state_directory=None), []
        other = AsyncReplicatedDictionary("other", [1], create=True, state_directory=None, on_change=on_change)
        async with shared, AsyncLock(shared, "job"):
            async with other:
                await other.wait_ready()
            return {type(each) for each in await asyncio.gather(*writes, return_exceptions=True)}

    assert await simulated_cluster(1).spawn(1, main).wait() == {BadOperation}
