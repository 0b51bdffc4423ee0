"""A node whose executive is stopped gives no sign of life, like a hung Corosync daemon."""

import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from corosynclab import Lab
from tests.support.engine_calls import LIBRARIES, answered


def test_requests_and_connections_wait_until_the_executive_continues():
    with ExitStack() as stack, Lab(3, totem={"token": 1000, "token_coefficient": 0}) as lab:
        pool = stack.enter_context(ThreadPoolExecutor(2 * len(LIBRARIES)))
        lab.start()
        connections = {name: stack.enter_context(lab[3].connect(library)) for name, (library, _) in LIBRARIES.items()}
        lab[3].signal(signal.SIGSTOP)
        try:
            lab.wait_ring((1, 2))
            calls = [pool.submit(answered, connections[name], call) for name, (_, call) in LIBRARIES.items()]
            connects = [pool.submit(lambda library: lab[3].connect(library).close(), kind) for kind, _ in LIBRARIES.values()]
            lab[1].stop()
            lab[2].stop()
            assert [future for future in (*calls, *connects) if future.done()] == []
        finally:
            lab[3].signal(signal.SIGCONT)
        for future in (*calls, *connects):
            future.result(60)
