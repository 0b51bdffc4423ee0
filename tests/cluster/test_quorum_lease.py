"""Engines never answer "quorate" for a stopped executive that the other nodes have excluded."""

import signal
from concurrent.futures import ThreadPoolExecutor

from corosynclab import Lab
from libquorum import Quorum
from libvotequorum import InfoFlag, Votequorum


def test_queries_wait_while_the_executive_is_stopped_and_then_see_the_new_decision():
    with ThreadPoolExecutor() as pool, Lab(3, totem={"token": 1000, "token_coefficient": 0}) as lab:
        lab.start()
        quorum, votes = lab[3].connect(Quorum), lab[3].connect(Votequorum)
        assert quorum.getquorate()
        lab[3].signal(signal.SIGSTOP)
        try:
            lab.wait_ring((1, 2))
            quorate, info = pool.submit(quorum.getquorate), pool.submit(votes.getinfo)
            lab[1].stop()
            lab[2].stop()
            assert not quorate.done()
            assert not info.done()
        finally:
            lab[3].signal(signal.SIGCONT)
        assert not quorate.result(60)
        assert InfoFlag.QUORATE not in InfoFlag(info.result(60).flags)
        quorum.close()
        votes.close()
