"""Identifies one run of a node's daemon."""

from typing import NamedTuple


class Process(NamedTuple):
    """One incarnation of a node. Incarnations are numbered from 1."""

    node_id: int
    incarnation: int

    def __str__(self) -> str:
        return f"{self.node_id}.{self.incarnation}"
