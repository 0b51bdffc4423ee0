"""A quorum device shares its extra information with the other nodes, through the Python library and real daemons."""

import asyncio
import sys

import pytest

from corosynclab import DEADLINE
from libvotequorum import AsyncVotequorum, ExtraInfoNotification, InfoFlag, InvalidParameter, NotExist, Track, Votequorum

CONTEXT = 7
LARGEST = bytes(range(256)) * 16


def next_notification(tracker):
    return next(event for event in tracker.events(DEADLINE) if isinstance(event, ExtraInfoNotification))


async def replace(node, data):
    async with AsyncVotequorum(timeout=DEADLINE, instance=node.instance) as votequorum:
        await votequorum.set_qdevice_extra_info(data)
        return await votequorum.get_qdevice_extra_info(node.number)


@pytest.mark.extensive
def test_extra_info_is_replicated(local_cluster):
    cluster = local_cluster(2, quorum={"device": {"model": "net", "votes": 1}})
    with cluster[1].connect(Votequorum) as device, cluster[2].connect(Votequorum) as peer:
        device.timeout = peer.timeout = DEADLINE
        peer.trackstart(CONTEXT, Track.CHANGES_ONLY)
        assert peer.get_qdevice_extra_info(1) == b""
        with pytest.raises(NotExist):
            peer.get_qdevice_extra_info(3)
        with pytest.raises(NotExist):
            device.set_qdevice_extra_info(b"not registered")

        device.qdevice_register("arbiter")
        device.set_qdevice_extra_info(LARGEST)
        assert next_notification(peer) == (CONTEXT, 1, LARGEST)
        with pytest.raises(InvalidParameter):
            device.set_qdevice_extra_info(LARGEST + b"x")
        assert device.get_qdevice_extra_info(1) == peer.get_qdevice_extra_info(1) == LARGEST
        assert peer.get_qdevice_extra_info(2) == b""

        for data in (b"replaced", b""):
            assert asyncio.run(replace(cluster[1], data)) == data
            assert next_notification(peer) == (CONTEXT, 1, data)
            assert peer.get_qdevice_extra_info(1) == data
            assert bool(peer.getinfo(1).flags & InfoFlag.QDEVICE_HAS_EXTRA_INFO) == bool(data)


@pytest.mark.extensive
def test_quorumtool_sets_shows_watches_and_clears_it(local_cluster):
    tool = (sys.executable, "-m", "corosyncctl.compat.quorumtool")
    cluster = local_cluster(2, quorum={"device": {"model": "net", "votes": 1}})
    watcher = cluster[2].popen(*tool, "-W", "qx")
    assert [watcher.stdout.readline() for _ in range(2)] == ["Watching for updates:\n", "Quorate\n"]
    lines = (line for line in watcher.stdout if "uorate" not in line)
    assert cluster[1].run(*tool, "-X", "early", check=False).stderr == "Failed to set extra info CS_ERR_NOT_EXIST\n"
    with cluster[1].connect(Votequorum) as device:
        device.qdevice_register("arbiter")
        cluster[1].run(*tool, "-X", "site A")
        assert next(lines) == "         1 site A\n"
        assert " [site A] (local)\n" in cluster[1].run(*tool, "-l").stdout
        device.set_qdevice_extra_info(b"\x1b\0")
        assert next(lines) == "         1 2 bytes: 1B 00 \n"
        cluster[1].run(*tool, "-C")
        assert next(lines) == "         1 <unset>\n"
    cluster[2].stop()
    assert watcher.wait(DEADLINE) == 1
