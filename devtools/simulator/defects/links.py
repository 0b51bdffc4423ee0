"""Deliberate defects in knet, which test that the checkers detect violations of the link properties."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from corosyncd.knet.defragmenter import Defragmenter
from corosyncd.knet.host import KnetHost
from corosyncd.knet.knet import Knet
from corosyncd.knet.link import Link
from corosyncsim.cluster import Cluster


def _keep_silent_links(knet: Knet) -> None:
    """Keep using a link once it is up, even if its pings go unanswered."""

    def down(host: KnetHost, link: Link, now: float) -> None:
        """Leave the link up."""

    knet._down = down  # type: ignore[method-assign]
    knet._compare_links = lambda now: None  # type: ignore[method-assign]


class _KeepsFragments(Defragmenter):
    def tick(self) -> None:
        """Never age fragments."""

    def _drop_overtaken(self) -> None:
        """Never discard fragments."""


def _keep_stale_fragments(knet: Knet) -> None:
    for host in knet.hosts.values():
        host.defragmenter = _KeepsFragments()


DEFECTS: Final[dict[str, Callable[[Knet], None]]] = {
    "send on a link that is silent": _keep_silent_links,
    "keep stale fragments": _keep_stale_fragments,
}
"""Patches applied to a node's knet core at startup. The first violates property 25, and the second corrupts messages."""


def installer(name: str, node_id: int) -> Callable[[Cluster], None]:
    """Return a function that injects the defect into every incarnation of a node."""

    def prepare(cluster: Cluster) -> None:
        cluster.link_defects[node_id] = DEFECTS[name]

    return prepare
