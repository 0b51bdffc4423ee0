"""Identifies one run of a node's daemon."""

from typing import NamedTuple


class Process(NamedTuple):
    """One life of a node; lives count from 1."""

    node_id: int
    incarnation: int

    def __str__(self) -> str:
        return f"{self.node_id}.{self.incarnation}"
