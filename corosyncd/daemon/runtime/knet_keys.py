"""knet's keys: the counters under ``stats.knet.``, and the effective settings under ``runtime.config.totem.``.

Source: docs/protocol/knet.md §8.2 and §8.3. Only nodes that use knet import this module.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from corosyncd.executive.statistics import Parts
from corosyncd.icmap.link_statistics import links_to
from corosyncd.icmap.runtime_keys import HANDSHAKES
from corosyncd.icmap.values import Value, counter32, int32, text, uint8, uint16, uint32, uint64
from corosyncd.knet.config import KnetConfig, LinkConfig
from corosyncd.knet.knet import Knet
from corosyncd.knet.link import KINDS, Link
from corosyncd.knet.loss_rate import LossRate
from corosyncd.knet.packets import LARGEST_PACKET, Overhead
from corosyncd.knet.path_mtu import PathMtu

HANDLE: Final = "stats.knet.handle."
_TIMED: Final = ("tx_compress", "rx_compress", "tx_crypt", "rx_crypt")
"""Timing counters that upstream measures. corosyncd does not, so they keep their initial values."""
_NEVER: Final = (1 << 64) - 1


def statistics_parts(knet: Knet, now: float) -> Parts:
    """Return the parts of knet's statistics: the links to each node including this one, the handle, and the handshakes."""
    parts = {links_to(node): partial(node_keys, knet, node, now) for node in (knet.config.node_id, *knet.hosts)}
    return parts | {HANDLE: partial(handle_keys, knet), HANDSHAKES: partial(handshake_keys, knet, now)}


def handle_keys(knet: Knet) -> dict[str, Value]:
    """Return ``stats.knet.handle.*``, the counters of encryption and compression."""
    handle = dict.fromkeys(
        ("tx_crypt_byte_overhead", *(f"{timed}_time_{what}" for timed in _TIMED for what in ("ave", "max"))), 0
    )
    handle |= {f"{timed}_time_min": _NEVER for timed in _TIMED}
    handle |= {"tx_crypt_packets": knet.sealed_packets, "rx_crypt_packets": knet.opened_packets}
    handle["tx_uncompressed_packets"] = knet.uncompressed_packets
    for way, counted in (("tx", knet.compressed), ("rx", knet.decompressed)):
        handle |= {f"{way}_compressed_{what}": getattr(counted, what) for what in ("packets", "original_bytes", "size_bytes")}
    handle |= {"key_number": knet.key, "key_fingerprint": knet.fingerprint}
    return {f"{HANDLE}{name}": uint64(value) for name, value in handle.items()}


def node_keys(knet: Knet, node_id: int, now: float) -> dict[str, Value]:
    """Return the counters of the links to one node."""
    keys: dict[str, Value] = {}
    if node_id == knet.config.node_id:
        own = f"{links_to(node_id)}link0."
        keys = _link_keys(own, Link(node_id, 0, "", LinkConfig(1.0, 1.0), PathMtu(0, Overhead(), 1.0, 0, 0.0), 0.0))
        keys |= {own + "connected": uint8(1), own + "up_count": uint32(1), own + "mtu": uint32(LARGEST_PACKET)}
        keys[own + "down_count"] = uint32(0)
    for link in knet.hosts[node_id].links.values() if node_id in knet.hosts else ():
        prefix = f"{links_to(node_id)}link{link.number}."
        keys |= _link_keys(prefix, link) | _loss_keys(prefix, link.loss.rate, now)
    return keys


def state_keys(knet: Knet, node_id: int, now: float) -> dict[str, Value]:
    """Return at least those keys of ``node_keys`` that make up a node's status."""
    if node_id not in knet.hosts:
        return node_keys(knet, node_id, now)
    keys: dict[str, Value] = {}
    for link in knet.hosts[node_id].links.values():
        keys |= _link_state_keys(f"{links_to(node_id)}link{link.number}.", link)
    return keys


def connected_keys(knet: Knet) -> dict[str, Value]:
    """Return the key ``connected`` of every link in ``knet_keys``."""
    states = {(link.host, link.number): link.connected for host in knet.hosts.values() for link in host.links.values()}
    states[knet.config.node_id, 0] = True
    return {f"{links_to(node)}link{number}.connected": uint8(connected) for (node, number), connected in states.items()}


def handshake_keys(knet: Knet, now: float) -> dict[str, Value]:
    """Return corosyncd's own keys ``stats.daemon.handshake.*``."""
    return {
        f"{HANDSHAKES}node{link.host}.link{link.number}": text(link.handshake(knet.config.timeouts, now))
        for host in knet.hosts.values()
        for link in host.links.values()
    }


def _link_state_keys(prefix: str, link: Link) -> dict[str, Value]:
    return {
        prefix + "enabled": uint8(1),
        prefix + "connected": uint8(link.connected),
        prefix + "mtu": counter32(link.path.payload),
    }


def _link_keys(prefix: str, link: Link) -> dict[str, Value]:
    counters = link.counters
    totals = {
        f"{way}_total_{what}": sum(counters[f"{way}_{kind}_{what}"] for kind in KINDS)
        for way in ("tx", "rx")
        for what in ("packets", "bytes")
    }
    u64 = counters | totals | {"tx_total_errors": link.send_errors, "rx_total_retries": 0}
    u32 = {f"tx_{kind}_{what}": 0 for kind in KINDS for what in ("errors", "retries")} | {
        "latency_min": link.latency_min,
        "latency_max": link.latency_max,
        "latency_ave": link.latency,
        "latency_samples": link.samples,
        "up_count": link.up_count,
        "down_count": link.down_count,
    }
    keys = _link_state_keys(prefix, link)
    keys |= {prefix + name: uint64(value) for name, value in u64.items()}
    return keys | {prefix + name: counter32(value) for name, value in u32.items()}


def _loss_keys(prefix: str, rate: LossRate, now: float) -> dict[str, Value]:
    """Return corosyncd's own keys about a link's random loss."""
    age = 0 if rate.reported_at is None else max(round(now - rate.reported_at), 1)
    return {prefix + "loss_permille": uint32(round(1000 * rate.share(now))), prefix + "last_loss_seconds": uint32(age)}


def settings_keys(config: KnetConfig, ports: Mapping[int, int]) -> dict[str, Value]:
    """Return the ``runtime.config.totem.`` keys of the running knet."""
    keys = {
        "knet_compression_level": int32(config.compression_level),
        "knet_compression_model": text(config.compression),
        "knet_compression_threshold": uint32(config.compression_threshold),
        "knet_mtu": uint32(config.mtu),
        "knet_pmtud_interval": uint32(round(config.pmtud_interval)),
    }
    for number, link in config.links.items():
        keys[f"interface.{number}.knet_ping_interval"] = uint32(round(link.ping_interval * 1000))
        keys[f"interface.{number}.knet_ping_timeout"] = uint32(round(link.ping_timeout * 1000))
    keys |= {f"interface.{number}.mcastport": uint16(port) for number, port in ports.items()}
    return {f"runtime.config.totem.{name}": value for name, value in keys.items()}
