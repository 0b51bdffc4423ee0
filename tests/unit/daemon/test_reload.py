"""Applying a reloaded configuration."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from coroipc.errors import Status
from corosyncd.config.problems import Outcome, RingNode
from corosyncd.daemon.runtime.reload import Reload
from corosyncd.icmap.values import Value, text
from corosyncd.log.api import make_logger


def test_of_two_reloads_the_later_one_stands() -> None:
    """The file was changed between the two, and the first reader is the slower one."""
    node = RingNode(0, 1, "", {0: "127.0.0.1"})

    def outcome(version: str) -> Outcome:
        return Outcome(
            keys=[("totem.comment", text(version))],
            local=node,
            nodes=[node],
            settings={"knet": None, "transport": "udpu", "totem": {}, "node_count": 1, "ip_dscp": 0},
        )

    taken: list[str] = []
    answers: list[int] = []
    loop = asyncio.new_event_loop()
    first_may_end = loop.create_future()
    readers = iter((first_may_end, None))
    contents = iter(("before", "after"))

    async def read() -> Outcome:
        content, wait = next(contents), next(readers)
        if wait is not None:
            await wait
        return outcome(content)

    def take(keys: list[tuple[str, Value]], now: float) -> None:
        taken.append(str(keys[0][1].python()))

    executive = SimpleNamespace(apply_configuration=take, keys=SimpleNamespace(config_map={"totem.transport": text("udpu")}))
    transport = Mock()
    ring = SimpleNamespace(set_nodes=lambda nodes, now: None, members=(1,))
    reload = Reload(outcome("start"), read, {1: "127.0.0.1"}, ring, transport, executive, Mock(), None, None)  # type: ignore[arg-type]

    def answer(status: int) -> None:
        answers.append(status)
        if len(answers) == 2:
            loop.stop()

    try:
        for _ in range(2):
            loop.call_soon(reload.start, answer)
        loop.call_later(0.05, first_may_end.set_result, None)
        loop.call_later(5, loop.stop)
        loop.run_forever()
    finally:
        loop.close()
    assert taken == ["before", "after"]
    assert answers == [Status.OK, Status.OK]


@pytest.mark.parametrize(
    ("transport", "address", "complaint"),
    [
        ("udpu", "127.0.0.1", "cannot change its transport from knet to udpu"),
        ("udp", "127.0.0.1", "cannot change its transport from knet to udp"),
        ("knet", "127.0.0.9", "new config has different address for link 0"),
    ],
)
def test_a_refused_file_changes_nothing_not_even_the_key(transport: str, address: str, complaint: str) -> None:
    written: list[str] = []
    log = SimpleNamespace(logger=make_logger(lambda event: written.append(event.text)))

    def outcome(transport: str, address: str, key: bytes) -> Outcome:
        node = RingNode(0, 1, "", {0: address})
        knet = {"cipher": "aes256", "hash": "sha256"} if transport == "knet" else None
        return Outcome(local=node, nodes=[node], settings={"transport": transport, "knet": knet}, knet_key=key)

    async def read() -> Outcome:
        return outcome(transport, address, b"another")

    for_key: list[object] = []
    key_change = SimpleNamespace(file_read=for_key.append)
    ring, wait = SimpleNamespace(members=(1,)), Mock()
    executive = Mock(keys=SimpleNamespace(config_map={}))
    reload = Reload(outcome("knet", "127.0.0.1", b""), read, {1: "127.0.0.1"}, ring, None, executive, wait, key_change, log)

    async def answer() -> int:
        status = asyncio.get_running_loop().create_future()
        reload.start(status.set_result)
        return int(await asyncio.wait_for(status, 5))

    assert asyncio.run(answer()) == Status.INVALID_PARAM
    assert for_key == [None]
    wait.reading_ends.assert_called_once()
    (line,) = written
    assert complaint in line
