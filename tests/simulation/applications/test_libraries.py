"""The asyncio clients and state directories in the simulator."""

import asyncio

import pytest

import libcfg
import libcmap
import libcpg
import libquorum
import libvotequorum
from coroipc.errors import Exist, LibraryError, NotSupported, TimedOut
from libcpg.replication import AsyncReplica, AsyncReplicatedDictionary
from libcpg.replication.host import current_host
from libcpg.replication.protocol.journal import Record, Vote

pytestmark = pytest.mark.simulation


async def test_every_service_answers(simulated_cluster):
    async def main():
        async with libcmap.AsyncCmap() as cmap, libcfg.AsyncCfg() as cfg, libvotequorum.AsyncVotequorum() as votes:
            return await cmap.get("runtime.config.totem.token"), await cfg.local_nodeid(), (await votes.getinfo()).total_votes

    assert await simulated_cluster(2, token=3.0).spawn(2, main).wait() == (3000, 2, 2)


async def test_quorum_client_is_notified_of_a_partition(simulated_cluster):
    async def main():
        async with libquorum.AsyncQuorum() as quorum:
            await quorum.trackstart()
            async for event in quorum:
                if getattr(event, "quorate", True) is False:
                    return event.members
        return None

    cluster = simulated_cluster(3)
    process = cluster.spawn(3, main)
    await asyncio.sleep(1)
    cluster.partition({3})
    assert await process.wait() == (3,)


async def test_flood_and_fragmented_message_arrive_in_order(simulated_cluster):
    messages = [*(b"%d" % number for number in range(2000)), bytes(1_200_000)]

    async def main():
        async with libcpg.AsyncCpg(timeout=10) as cpg:
            await cpg.join("group")
            for message in messages:
                await cpg.mcast(message)
            return [event.data async for event in cpg.events(timeout=5) if isinstance(event, libcpg.Deliver)]

    assert await simulated_cluster(2).spawn(1, main).wait() == messages


async def test_calls_time_out_on_virtual_time_and_fail_without_a_daemon(simulated_cluster):
    async def main():
        async with libcpg.AsyncCpg(timeout=20) as cpg:
            await cpg.join("group")
            cluster.nodes[1].pause()
            await asyncio.sleep(5)
            began = cluster.kernel.now
            with pytest.raises(TimedOut):
                await cpg.leave("group")
            assert cluster.kernel.now - began == pytest.approx(20, abs=0.1)
            cluster.nodes[1].crash()
            with pytest.raises(LibraryError):
                await cpg.next_event()
        with pytest.raises(LibraryError):
            await libcpg.AsyncCpg().connect()
        return "done"

    cluster = simulated_cluster(2)
    assert await cluster.spawn(1, main).wait() == "done"


async def test_zero_copy_is_not_supported(simulated_cluster):
    async def main():
        async with libcpg.AsyncCpg() as cpg:
            with pytest.raises(NotSupported) as caught:
                await cpg.zero_copy_allocate(100)
            return caught.value

    assert await simulated_cluster(1).spawn(1, main).wait()


class Counter:
    value = 0

    def apply(self, command):
        self.value += 1
        return self.snapshot()

    def snapshot(self):
        return b"%d" % self.value

    def restore(self, snapshot):
        self.value = int(snapshot)


@pytest.mark.parametrize("how", ["terminate", "kill", "host down"])
async def test_state_directory_survives_the_end_of_all_replicas(simulated_cluster, how, tmp_path):
    async def main():
        async with AsyncReplica("count", Counter(), [1, 2, 3], create=True, state_directory=tmp_path / "state") as replica:
            counts.append(int(await replica.submit(b"add", timeout=None)))
            await asyncio.Event().wait()

    cluster, counts = simulated_cluster(3), []
    processes = [cluster.spawn(node, main) for node in cluster.nodes]
    await cluster.wait_until(lambda: len(counts) == 3)
    for process in processes:
        cluster.nodes[process.node].host_down() if how == "host down" else getattr(process, how)()
        await process.wait()
    for node in cluster.nodes.values():
        node.start()
    for process in processes:
        process.restart()
    await cluster.wait_until(lambda: len(counts) == 6)
    assert (sorted(counts), list(tmp_path.iterdir())) == ([1, 2, 3, 4, 5, 6], [])


@pytest.mark.parametrize(("host_is_lost", "epoch"), [(False, 2), (True, 1)])
async def test_unsynced_write_survives_the_process_but_not_the_host(simulated_cluster, host_is_lost, epoch):
    def open_disk():
        return current_host.get().open_disk("/state", b"group", 1, [1], lambda: None)

    async def write():
        disk = open_disk()
        disk(Record(Vote(1, 0, 0), 0, 1, []), written.append)
        disk(Record(Vote(2, 0, 0), 0, 1, [], needs_sync=False), written.append)
        await asyncio.Event().wait()

    async def read():
        return open_disk().storage.epoch

    cluster, written = simulated_cluster(1), []
    process = cluster.spawn(1, write)
    await cluster.wait_until(lambda: written == [None, None])
    process.kill()
    if host_is_lost:
        cluster.nodes[1].host_down()
        cluster.nodes[1].start()
    assert await cluster.spawn(1, read).wait() == epoch


async def test_node_has_one_replica_of_a_group(simulated_cluster):
    async def main(seconds):
        try:
            async with AsyncReplicatedDictionary("group", [1, 2], create=True, state_directory=None):
                return await asyncio.sleep(seconds, "ran")
        except Exist:
            return "refused"

    cluster = simulated_cluster(2)
    first = cluster.spawn(1, main, 100)
    await asyncio.sleep(1)
    assert [await cluster.spawn(node, main, 0).wait() for node in (1, 2)] == ["refused", "ran"]
    first.kill()
    assert await cluster.spawn(1, main, 0).wait() == "ran"


async def test_callback_client_shares_a_group_with_a_process(simulated_cluster):
    async def main():
        async with libcpg.AsyncCpg(timeout=10) as cpg:
            await cpg.join("group")
            await cpg.mcast(b"hello")
            await asyncio.sleep(1)

    cluster = simulated_cluster(2)
    member = cluster.program(2)
    member.join("group")
    await cluster.wait_until(lambda: member.joined)
    await cluster.spawn(1, main).wait()
    assert member.deliveries == [b"hello"]
