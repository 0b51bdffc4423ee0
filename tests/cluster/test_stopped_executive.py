"""Like a Corosync daemon, a node answers clients exactly while its executive runs."""

import os
import select
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from corosynclab import Lab, wait_until
from corosynclab.overrides import SHORT_TOKEN
from libcmap import Cmap, Map
from libvotequorum import InfoFlag, Votequorum
from tests.support.engine_calls import LIBRARIES, answered


@pytest.mark.extensive
def test_clients_wait_for_stopped_executive():
    with ExitStack() as stack, Lab(3, totem=SHORT_TOKEN) as lab:
        pool = stack.enter_context(ThreadPoolExecutor(2 * len(LIBRARIES)))
        lab.start()
        connections = {name: stack.enter_context(lab[3].connect(library)) for name, (library, _) in LIBRARIES.items()}
        with lab[3].faults.pause():
            lab.wait_ring((1, 2))
            calls = [pool.submit(answered, connections[name], call) for name, (_, call) in LIBRARIES.items()]
            connects = [pool.submit(lambda library: lab[3].connect(library).close(), kind) for kind, _ in LIBRARIES.values()]
            lab[1].stop()
            lab[2].stop()
            assert [future for future in (*calls, *connects) if future.done()] == []
        for future in (*calls, *connects):
            future.result(60)


@pytest.mark.extensive
def test_client_connections_close_together():
    """After losing one connection, corosync-qdevice sends on another, and would delay the restart by 2 s if that were open."""
    with Lab(1) as lab, ExitStack() as stack:
        lab.start()
        connections = {name: stack.enter_context(lab[1].connect(library)) for name, (library, _) in LIBRARIES.items()}
        for name, (_, call) in LIBRARIES.items():
            answered(connections[name], call)
        with lab[1].connect(Cmap) as cmap:
            cmap.set("test.barrier", "The executive has passed on every socket before it replies.")
        sockets = [stack.enter_context(socket.socket(fileno=os.dup(each.fileno()))) for each in connections.values()]
        poller = select.poll()
        for each in sockets:
            poller.register(each, select.POLLRDHUP)
        lab[1].signal(signal.SIGKILL)
        assert poller.poll(60_000)
        for each in sockets:
            with pytest.raises(ConnectionError):
                each.send(b"x")
        lab[1].wait_end()


@pytest.mark.extensive
def test_tie_winner_keeps_answering():
    """sbd polls like this, and treats a blocked call as a hang."""
    with Lab(4, totem={"token": 3000, "token_coefficient": 0, "consensus": 3000}, quorum={"auto_tie_breaker": 1}) as lab:
        lab.start()
        with lab[1].connect(Votequorum) as votes, lab[1].connect(Cmap, Map.STATS) as statistics:
            gathers = statistics.get("stats.srp.gather_entered")
            with lab[3].faults.pause(), lab[4].faults.pause():
                wait_until(lambda: statistics.get("stats.srp.gather_entered") > gathers, "the gather")
                during = votes.getinfo()
                lab.wait_ring((1, 2))
                after = votes.getinfo()
    assert (during.total_votes, after.total_votes) == (4, 2)
    assert InfoFlag.QUORATE in InfoFlag(during.flags & after.flags)
