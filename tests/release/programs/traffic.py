"""Checks that a running lab delivers messages. Needs nothing else from the tests."""

import os
from contextlib import ExitStack, contextmanager

from coroipc.errors import TryAgain
from corosynclab import DEADLINE, wait_until
from libcpg import ConfigurationChange, Cpg, Deliver

GROUP = "release check"


def patiently(lab, call, *arguments):
    def accepted():
        try:
            call(*arguments)
        except TryAgain:
            return False
        return True

    wait_until(accepted, call.__name__, lab.logs)


@contextmanager
def group(lab):
    """Yield a client on each node, all in one group."""
    with ExitStack() as stack:
        clients = [stack.enter_context(node.connect(Cpg)) for node in lab]
        for cpg in clients:
            patiently(lab, cpg.join, GROUP)
        wait_until(lambda: all(len(cpg.membership(GROUP)) == len(clients) for cpg in clients), "the group", lab.logs)
        yield clients


def exchange(lab, clients, size):
    """Send a compressible message from each client. Check that all receive them in the same order, and that none leaves."""
    sent = [(os.urandom(16) * size)[:size] for _ in clients]
    for cpg, message in zip(clients, sent, strict=True):
        patiently(lab, cpg.mcast, message)
    orders = [_receive(lab, cpg, len(sent)) for cpg in clients]
    assert sorted(orders[0]) == sorted(sent)
    assert all(order == orders[0] for order in orders)


def _receive(lab, cpg, count):
    received = []
    while len(received) < count:
        event = cpg.next_event(DEADLINE)
        assert event is not None, f"a message is missing\n{lab.logs()}"
        assert not (isinstance(event, ConfigurationChange) and event.left), f"{event}\n{lab.logs()}"
        if isinstance(event, Deliver):
            received.append(event.data)
    return received
