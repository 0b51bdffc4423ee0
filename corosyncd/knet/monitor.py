"""Link monitoring: heartbeats, path MTU discovery and the reaction to socket errors. No I/O.

As in libknet, each link gets a heartbeat ping every quarter of the token timeout, goes down after half of it without a pong,
and comes back after three pongs. With the standard timers, that is 0.9 s, 1.8 s and about 3 s. Three kinds of ping are added:

- **Fast pings** bridge one outage. A link gets one every 0.2 s while a heartbeat is unanswered. A host that has lost its last
  link gets three at a time, and the link is up as soon as those are answered. A link that is losing, or has had an outage
  within ``token`` plus ``consensus``, gets none, unless its host is carried. ``corosyncd.ping_loss`` defines those terms.
- **Extra pings** measure the loss on a troubled link (``loss_watch``).
- **Bursts** compare a host's links, so that traffic avoids one that loses packets (``survey``).

Source: docs/protocol/knet.md §3 (heartbeat), §4 (path MTU).
"""

from __future__ import annotations

from collections.abc import Collection
from math import inf
from typing import Final, NamedTuple

from corosyncd.backoff import Episode
from corosyncd.knet.config import KnetConfig, LinkMode
from corosyncd.knet.crypto import Crypto
from corosyncd.knet.host import KnetHost
from corosyncd.knet.keyring import Keyring
from corosyncd.knet.link import Link
from corosyncd.knet.loss_watch import LossWatch
from corosyncd.knet.packets import (
    COMMON,
    LINK_AT,
    PING,
    PMTUD,
    SMALLEST_PACKET,
    SMALLEST_PATH,
    TIME,
    VERSION,
    Overhead,
    PacketType,
    read_common,
)
from corosyncd.knet.path_mtu import PRECISION_BYTES, PathMtu
from corosyncd.knet.survey import Survey
from corosyncd.log.api import make_logger
from corosyncd.log.event import LogEvent
from corosyncd.named_tuples import maker
from corosyncd.ping_loss import Loss, Watch

TICK: Final = 0.2
"""Seconds between heartbeat ticks, at which pings are sent and link timeouts are checked."""
RECONNECT_PINGS: Final = 3
"""Pings that are sent together to a host that has just become unreachable, all of which must be answered.

A single reply would keep bringing up a link that loses most packets, over which no ring can form.
"""
MANAGER_RECONNECT_SECONDS: Final = 2.25
"""Seconds that Pacemaker's controller needs to rejoin its group after a restart of the daemon: two retries of 1 s each."""
LINKS: Final = 8
ETHERNET_MTU: Final = 1500
_NO_OVERHEAD: Final = Overhead()


class Datagrams(NamedTuple):
    """Datagrams to send in order to one address on one link. A message's fragments have equal length, except the last."""

    link: int
    address: str
    packets: list[bytes]


make_datagrams: Final = maker(Datagrams)


class LinkMonitor:
    """The links to all peers and their control traffic. ``Knet`` adds the data path."""

    def __init__(self, config: KnetConfig, now: float, crypto: Crypto | None) -> None:
        self.config = config
        self.datagrams: list[Datagrams] = []
        """Outgoing datagrams; the driver empties the list."""
        self.notices: list[LogEvent] = []
        self._logger = make_logger(self._log)
        self.refused_hosts: list[int] = []
        """Hosts whose port is closed on every link, listed once for each ICMP error."""
        self.hosts: dict[int, KnetHost] = {}
        self.next_timer = now
        """When ``handle_timer`` is next due."""
        self._tick_at = now
        self._sequence = 0
        """The sequence number of the last message sent, which pings carry."""
        self._payload = 0
        """The largest fragment payload that all connected links can carry."""
        self._survey = Survey()
        self._persistent_loss = Episode()
        self._watch = LossWatch()
        self._links: list[Link] = []
        self._keyring = Keyring(crypto, self._is_clear_packet)

    def configure(self, config: KnetConfig, now: float) -> None:
        """Add, remove and update peers and links. Unchanged links keep their state."""
        self.config = config
        for node_id in self.hosts.keys() - config.hosts.keys():
            del self.hosts[node_id]
        for node_id, addresses in config.hosts.items():
            host = self.hosts.setdefault(node_id, KnetHost(node_id))
            links = {}
            for number, address in addresses.items():
                link = host.links.get(number)
                if link is None or link.address != address:
                    path = PathMtu(40 if ":" in address else 20, self._overhead, config.pmtud_interval, config.mtu, now)
                    link = Link(node_id, number, address, config.links[number], path, now)
                link.configure(config.links[number], now)
                link.path.configure(config.pmtud_interval, config.mtu, now)
                links[number] = link
            host.set_links(links)
            self._select_links(host)
        self._links = [link for host in self.hosts.values() for link in host.links.values()]
        self._update_limits()

    def delay_links(self, wanted: float) -> None:
        """Keep all links down for a while after a crash. Call this before the first tick.

        The delay is the longer of ``wanted`` seconds and the time that Corosync spends counting pongs, but at most
        MANAGER_RECONNECT_SECONDS. Without it, a peer's fast pings would bring the links up before clients have reconnected.
        """
        if not self._links:
            return
        counting_pongs = min(link.config.pong_count * link.config.ping_interval for link in self._links)
        seconds = min(MANAGER_RECONNECT_SECONDS, max(wanted, counting_pongs))
        for link in self._links:
            link.delay(seconds)
        self._logger.notice("links_delayed", seconds=round(seconds, 2))

    def reliable_until(self, nodes: Collection[int]) -> float:
        """Return the time shortly before the last link to any of these nodes can time out; infinite if none is connected."""
        return max((link.reliable_until for link in self._links if link.connected and link.host in nodes), default=inf)

    def losses(self, watch: Watch, now: float) -> dict[int, Loss]:
        """Measure the loss to these nodes from now on, and return the results so far; see ``LossWatch.report``."""
        return self._watch.report(self.hosts, watch, self.config.timeouts, now)

    @property
    def _overhead(self) -> Overhead:
        return self._keyring.current.overhead if self._keyring.current else _NO_OVERHEAD

    def _is_clear_packet(self, datagram: bytes) -> bool:
        """Return whether a datagram starts with a peer's plaintext header, rather than with a salt."""
        if len(datagram) < SMALLEST_PACKET or datagram[0] != VERSION:
            return False
        kind, node_id = read_common(datagram)
        return kind in tuple(PacketType) and node_id in self.hosts

    # Heartbeat and path MTU

    def _control(self, host: KnetHost, kind: int, packet: bytes, address: str, now: float) -> None:
        """Handle a ping, a pong, a path MTU probe or a probe's reply from a host.

        A pong echoes the timestamp of its ping. A negative timestamp is not a time, but identifies a burst (``survey``).
        """
        link = host.links.get(packet[LINK_AT] % LINKS)
        if link is None or (self.config.block_unlisted and link.address != address):
            self._foreign(host.node_id, address, now)
        elif kind == PacketType.PING and len(packet) == PING.size:
            *_, sequence, timed = PING.unpack(packet)
            link.count("rx_ping", [packet])
            link.heard(now)
            seconds, nanoseconds = TIME.unpack_from(packet, 7)
            host.defragmenter.ping(sequence, bool(timed), seconds + nanoseconds / 1e9, link.config.ping_timeout / TICK)
            self._answer(link, PacketType.PONG, packet, "tx_pong")
        elif kind == PacketType.PONG and len(packet) == PING.size:
            seconds, nanoseconds = TIME.unpack_from(packet, 7)
            link.count("rx_pong", [packet])
            if seconds >= 0:
                self._pong(host, link, seconds + nanoseconds / 1e9, now)
            elif self._survey.pong(link, seconds, now):
                self._ping(link, float(seconds), timed=True)
        elif kind == PacketType.PMTUD and len(packet) >= PMTUD.size:
            link.count("rx_pmtu", [packet])
            self._answer(link, PacketType.PMTUD_REPLY, packet[: PMTUD.size], "")
        elif kind == PacketType.PMTUD_REPLY and len(packet) >= PMTUD.size:
            link.count("rx_pmtu", [packet])
            if link.path.answered(int.from_bytes(PMTUD.unpack_from(packet)[-1], "little"), now):
                self._log_mtu(link)
            self._select_links(host)
            self._update_limits()
        else:  # Keep it for a later key: without its key, an authenticated but unencrypted heartbeat looks too long.
            self._keyring.keep([packet], address, now)

    def _pong(self, host: KnetHost, link: Link, sent_at: float, now: float) -> None:
        """Handle a pong, and bring its link up if enough have arrived.

        The reply to an extra ping does not refresh the link's timeout, or a link that Corosync gives up would never time out.
        The exception is a host that the ring carries.
        """
        extra = link.loss.pong(sent_at, now, self.config.timeouts)
        if link.loss.troubled and link.loss.replies_in_a_row == 1:
            self._survey.loss_seen(now)  # The ring reports only lost frames, and may be losing just tokens.
        if extra and not self._watch.is_carried(host.node_id):
            return
        if link.pong(sent_at, now) or self._returns_early(host, link, now):
            self._up(host, link, now)

    def _returns_early(self, host: KnetHost, link: Link, now: float) -> bool:
        """Bring a link up before its configured number of pongs if an exception applies, and return whether it came up.

        The last link of a carried host needs one pong. A link to a host that has just become unreachable needs RECONNECT_PINGS.
        """
        if self._watch.keeps_up(host, link):
            return link.fast_up(1)
        return self._reconnects(host, link, now) and link.fast_up(RECONNECT_PINGS)

    def _reconnects(self, host: KnetHost, link: Link, now: float) -> bool:
        """Return whether fast pings are to bring this link back, because its host has just become unreachable."""
        return self._has_fast_pings(link) and host.reconnects(link, self.config.timeouts, now)

    def _has_fast_pings(self, link: Link) -> bool:
        """Return whether a link may get fast pings.

        A link that keeps failing gets none unless its host is carried, because they would only keep a sick node in the ring.
        """
        return self.config.fast_ping and (link.merits_fast_pings or self._watch.is_carried(link.host))

    def _answer(self, link: Link, kind: PacketType, packet: bytes, what: str) -> None:
        """Echo a ping or probe with the reply type and this node's id."""
        answer = COMMON.pack(VERSION, kind, self.config.node_id) + packet[COMMON.size :]
        self._put_control(link, what, answer)

    def _put_control(self, link: Link, what: str, packet: bytes) -> None:
        """Queue a control packet, sealed with the current key if there is one. Count it in the statistic ``what``, if given."""
        packets = self._keyring.current.seal([packet]) if self._keyring.current else [packet]
        if what:  # Upstream does not count its probe replies.
            link.count(what, packets)
        self.datagrams.append(make_datagrams((link.number, link.address, packets)))

    def _ping(self, link: Link, now: float, *, timed: bool, extra: bool = False) -> None:
        """Send a ping with the timestamp ``now``, which is negative for a burst. ``extra`` marks a ping that measures loss."""
        time = TIME.pack(int(now), int(now % 1 * 1e9))
        packet = PING.pack(VERSION, PacketType.PING, self.config.node_id, link.number, time, self._sequence, timed)
        self._put_control(link, "tx_ping", packet)
        if now > 0:  # The pings of a burst carry no time, and do not count towards the link's loss.
            link.loss.ping(now, self.config.timeouts, extra=extra)

    def handle_timer(self, now: float) -> None:
        """Send the pings and probes that are due, and take down links that have timed out."""
        if now >= self._tick_at:
            self._tick(now)
        for link in self._watch.due_pings(self.hosts, self.config.timeouts, now):
            self._ping(link, now, timed=True, extra=True)
        for link in self._links:
            if link.connected and now >= link.path.due:
                self._probe(link, now)
        self._update_limits()

    def _tick(self, now: float) -> None:
        """Take down the links that have timed out, and send the heartbeats, fast pings and bursts that are due."""
        self._tick_at = now + TICK
        if len(self.config.links) > 1 and self.config.mode is not LinkMode.ACTIVE:
            self._compare_links(now)
        for host in self.hosts.values():
            for link in host.links.values():
                if link.silent(now, self.config.timeouts if self._watch.keeps_up(host, link) else 0.0):
                    self._down(host, link, now)
                # Wait longer for a host that replies late: it has lost nothing, and more pings would delay it further.
                overdue = now - link.pinged_at >= 2 * (link.loss.round_trip - link.latency_min / 1e6)
                reconnects = overdue and self._reconnects(host, link, now)
                # A node's links must return together: a commit token that meets a link that is still down is lost.
                if reconnects or now >= link.ping_at or (overdue and link.awaits_pong and self._has_fast_pings(link)):
                    if reconnects:
                        link.pongs = 0
                    link.ping(now)
                    for _ in range(RECONNECT_PINGS if reconnects else 1):
                        self._ping(link, now, timed=True)

    def _check_links(self, persistent: bool, now: float) -> None:
        """React to loss on the ring: look for a better link and, if the loss is persistent, verify the path MTU."""
        self._survey.loss_seen(now)
        if persistent and self._persistent_loss.reacts(min(each.ping_interval for each in self.config.links.values()), now):
            for host in self.hosts.values():
                for link in host.active_links:
                    link.path.verify(link.latency / 1e6, now)
            self._update_limits()

    def _compare_links(self, now: float) -> None:
        """Act on the finished bursts and start the next: move traffic off links that lose packets, or back to clean ones."""
        for link in self._survey.evaluate(now):
            if link in self._links:  # A reload may have removed it.
                self._select_links(self.hosts[link.host])
                peer = self._logger.bind(node=link.host, name=self._name(link), link=link.number, address=link.address)
                if link.quality.avoided:
                    peer.warning("link_lossy")
                else:
                    peer.notice("link_clean")
        for link in self._survey.next_burst(self.hosts, now):
            self._ping(link, float(self._survey.stamp), timed=True)

    def _probe(self, link: Link, now: float) -> None:
        """Send a link's next path MTU probe.

        While a known MTU is being verified, a ping follows the probe. If both are lost, the probe's size was not the cause.
        """
        link.path.excuse(link.seen_at)
        # Retry more often on a link that is kept up despite its loss. If random loss were mistaken for a small MTU, frames
        # would be split into more fragments, and even more of them would be lost.
        extra_tries = 2 * link.loss.recently_lost if self._watch.keeps_up(self.hosts[link.host], link) else 0
        size, plain = link.path.probe(now, link.config.ping_timeout, extra_tries)
        if not link.path.usable:
            self._select_links(self.hosts[link.host])
        head = PMTUD.pack(VERSION, PacketType.PMTUD, self.config.node_id, link.number, size.to_bytes(2, "little"))
        self._put_control(link, "tx_pmtu", head.ljust(plain, b"\0"))
        if link.path.verifying:
            self._ping(link, now, timed=True)

    def too_large(self, number: int, address: str, largest: int, now: float) -> None:
        """Handle EMSGSIZE for an address. ``largest`` is the reported MTU in bytes, or 0 if unknown."""
        for link in self._links:
            if link.number == number and link.address == address:
                link.path.refused(largest, now)
        self._update_limits()

    def send_failed(self, number: int, address: str) -> None:
        """Count a datagram that this host could not send."""
        for link in self._links:
            if link.number == number and link.address == address:
                link.send_errors += 1

    def port_refused(self, number: int, address: str, now: float, *, by_host: bool = True) -> None:
        """Handle an ICMP error for an address: its link goes down unless a pong arrives soon.

        ``by_host`` means that the peer's host itself reported a closed port. Such a report is counted, but does not prove that
        the peer's daemon has exited.
        """
        for host in self.hosts.values():
            link = host.links.get(number)
            if link is None or link.address != address:
                continue
            if by_host:
                link.loss.refused()
            if not link.connected:
                continue
            link.port_closed = by_host
            connected = [each for each in host.links.values() if each.connected]
            if link.refused_at == inf:
                link.refused_at = now
                for other in connected:
                    if other.refused_at == inf:
                        self._ping(other, now, timed=True)
            if by_host and all(each.refused_at < inf for each in connected):
                self.refused_hosts.append(host.node_id)

    def _up(self, host: KnetHost, link: Link, now: float) -> None:
        """Log that a link has come up, and reselect the host's active links.

        Path MTU discovery restarts, except on the troubled last link of a carried host.
        """
        if not self._watch.keeps_up(host, link):
            link.path.restart(self._overhead, now)
        self._logger.info("link_up", node=link.host, name=self._name(link), link=link.number, address=link.address)
        self._select_links(host)
        self._update_limits()

    def _down(self, host: KnetHost, link: Link, now: float) -> None:
        """Take a link down. If it was connected, log the reason and reselect the host's active links."""
        silence, was_connected = now - link.seen_at, link.connected
        link.down(now)
        if not was_connected:
            return
        refusal = "its port is closed" if link.port_closed else "the network reports it unreachable"
        self._logger.info(
            "link_down",
            node=link.host,
            name=self._name(link),
            link=link.number,
            address=link.address,
            reason=refusal if link.refused_at < inf else f"no response for {silence:.1f} s",
            reachable=any(each.connected for each in host.links.values()),
        )
        self._select_links(host)
        self._update_limits()

    def _select_links(self, host: KnetHost) -> None:
        """Choose the links that carry a host's data, and log a change."""
        before = set(host.active_links)
        host.select_active_links(self.config.mode)
        if set(host.active_links) == before:
            return
        if not host.active_links:
            self._logger.warning("node_unreachable", node=host.node_id, name=self.config.names.get(host.node_id, ""))
        elif self.config.mode is LinkMode.PASSIVE:
            (best,) = host.active_links
            self._logger.info("best_link", node=host.node_id, link=best.number, link_priority=best.config.priority)
        else:
            self._logger.info("active_links", node=host.node_id, count=len(host.active_links))

    def _update_limits(self) -> None:
        """Recompute the next deadline, and the fragment size: the largest that all connected links can carry."""
        paths = [link.path for link in self._links if link.connected]
        self._payload = min([path.payload for path in paths], default=self._overhead.largest_payload(SMALLEST_PATH))
        self.next_timer = min([self._tick_at, self._watch.due, *(path.due for path in paths)])

    # Logging of link events

    def _log(self, event: LogEvent) -> None:
        self.notices.append(event)

    def _name(self, link: Link) -> str:
        return self.config.names.get(link.host, "")

    def _log_mtu(self, link: Link) -> None:
        # Allow a margin, since both the MTU search and the cipher's block size round the result down.
        narrow = link.path.mtu < ETHERNET_MTU - 2 * PRECISION_BYTES
        name, mtu = self._name(link), link.path.mtu
        if narrow:
            self._logger.notice("link_mtu_low", node=link.host, name=name, link=link.number, address=link.address, mtu=mtu)
        else:
            self._logger.info("link_mtu", node=link.host, name=name, link=link.number, address=link.address, mtu=mtu)

    def _unreadable(self, packet: bytes | None, address: str, now: float) -> None:
        """Warn that a peer's encryption settings differ from this node's. ``packet`` is None if decryption failed."""
        link = next((link for link in self._links if link.address == address), None)
        if link is None or link.connected:
            # Do not warn: the transport counts unknown sources, and on a connected link the cause is a key change in progress.
            return
        self._logger.throttled(now, address).warning(
            "crypto_mismatch",
            node=link.host,
            name=self._name(link),
            link=link.number,
            address=address,
            local_encryption=packet is None,
        )

    def _foreign(self, node_id: int, address: str, now: float) -> None:
        """Warn about a packet whose sender does not match the configured nodes and addresses."""
        self._logger.throttled(now, address).warning("sender_mismatch", node=node_id, address=address)
