"""Deliberate defects of knet: for each property of links one way to break it that its checker must catch."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from corosyncd.knet.assembly import Assembly
from corosyncd.knet.host import Host
from corosyncd.knet.knet import Knet
from corosyncd.knet.link import Link
from corosyncsim.cluster import Cluster


def _keep_silent_links(knet: Knet) -> None:
    """A link that has come up once stays in use, whether it is answered or not."""

    def down(host: Host, link: Link, now: float) -> None:
        """Nothing happens."""

    knet._down = down  # type: ignore[method-assign]
    knet._compare_links = lambda now: None  # type: ignore[method-assign]


class _KeepsFragments(Assembly):
    def tick(self) -> None:
        """Nothing ages."""

    def _drop_overtaken(self) -> None:
        """Nothing expires."""


def _keep_stale_fragments(knet: Knet) -> None:
    for host in knet.hosts.values():
        host.assembly = _KeepsFragments()


DEFECTS: Final[dict[str, Callable[[Knet], None]]] = {
    "send on a link that is silent": _keep_silent_links,
    "keep stale fragments": _keep_stale_fragments,
}
"""What each does to the knet core of a node that starts. The first breaks property 25, the second corrupts messages."""


def spoil(name: str, node_id: int) -> Callable[[Cluster], None]:
    """What puts the defect into a node of a cluster, in each of its lives."""

    def prepare(cluster: Cluster) -> None:
        cluster.spoilt_links[node_id] = DEFECTS[name]

    return prepare
