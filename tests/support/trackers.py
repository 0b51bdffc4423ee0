"""Quorum trackers that connect under another process name, such as dlm_controld's."""

from contextlib import contextmanager
from pathlib import Path


@contextmanager
def process_named(name):
    file = Path("/proc/self/comm")
    former = file.read_text().rstrip("\n")
    file.write_text(name)
    try:
        yield
    finally:
        file.write_text(former)


def tracker(stack, node, name, members):
    with process_named(name):
        quorum = stack.enter_context(node.quorum())
    node.next_membership(quorum, members, quorate=True)
    return quorum
