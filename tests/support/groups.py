"""Joining a process group on a ring that has only just formed."""

from corosynclab import DEADLINE


def join_when_synchronised(cpg, group):
    """Join ``group``, waiting out the round. A node reports its membership before its cpg engine admits requests again."""
    timeout, cpg.timeout = cpg.timeout, DEADLINE
    try:
        cpg.join(group)
    finally:
        cpg.timeout = timeout
