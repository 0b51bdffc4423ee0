"""One other node: its links, which of them carry messages, and the messages that come from it."""

from __future__ import annotations

from corosyncd.knet.assembly import Assembly
from corosyncd.knet.config import LinkMode
from corosyncd.knet.link import Link


class Host:
    """A node of the node list, reachable while a link to it is connected."""

    def __init__(self, node_id: int) -> None:
        """A host without links."""
        self.node_id = node_id
        self.links: dict[int, Link] = {}
        self.by_address: dict[str, Link] = {}
        self.carriers: list[Link] = []
        """The links that carry messages, the next one first; empty while the host is out of reach."""
        self.assembly = Assembly()

    def set_links(self, links: dict[int, Link]) -> None:
        """Another set of links; those that stay are the same objects."""
        self.links = links
        self.by_address = {link.address: link for _number, link in sorted(links.items(), reverse=True)}

    def reconnects(self, link: Link, eviction: float, now: float) -> bool:
        """Whether to ping the link on every tick, and to use it from the first pong on.

        The ping interval and the pong count keep a flapping link from displacing a good one. If the host has just lost its last
        link, they would only use up the time that remains until it is evicted, ``eviction`` seconds after it fell silent.
        After that they apply again: readmitting a flapping host sooner than Corosync would cost a stall that Corosync avoids.
        """
        return not self.carriers and now - link.lost_at < eviction + link.config.ping_interval

    def choose_carriers(self, mode: LinkMode) -> None:
        """A link has changed its state: choose anew. What is known of the host's messages ends with its last link."""
        connected = [link for _number, link in sorted(self.links.items()) if link.connected]
        connected = [link for link in connected if link.path.usable] or connected
        if mode is not LinkMode.ACTIVE:
            connected = [link for link in connected if not link.quality.lossy] or connected
        if mode is LinkMode.PASSIVE and connected:
            connected = [max(connected, key=lambda link: (link.config.priority, -link.number))]
        if self.carriers and not connected:
            self.assembly.forget()
        self.carriers = connected
