"""The transport that a configuration asks for, and what a reload changes about it."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, TypeAlias

from corosyncd.config import knet_settings
from corosyncd.config.problems import Outcome
from corosyncd.executive.executive import Executive
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.values import Value, integer_of, text_of
from corosyncd.log.api import Logger
from corosyncd.totem.ring import Ring
from corosyncd.transport.udp import MulticastConfig, UdpTransport
from corosyncd.transport.udpu import UdpuTransport

if TYPE_CHECKING:  # Only a node of knet loads it.
    from corosyncd.executive.key_change import KeyChange
    from corosyncd.knet.config import KnetConfig
    from corosyncd.knet.crypto import Encryption
    from corosyncd.transport.knet import KnetTransport


NAMES = {"knet": "Kronosnet", "udpu": "UDP/IP Unicast", "udp": "UDP/IP Multicast"}
"""What upstream's log calls them."""


Transport: TypeAlias = "UdpuTransport | KnetTransport"


def open_transport(outcome: Outcome) -> Transport:
    """Open and bind the sockets. Raises BindError."""
    transport = _open(outcome)
    transport.set_dscp(outcome.settings["ip_dscp"])
    transport.offload.enabled = _offloads(dict(outcome.keys))
    return transport


def _offloads(keys: Mapping[str, Value]) -> bool:
    return text_of(keys.get("totem.segment_offload")) != "no"


def _open(outcome: Outcome) -> Transport:
    assert outcome.local is not None
    node_id, members, settings = outcome.local.node_id, outcome.addresses, outcome.settings
    block_unlisted = bool(settings["totem"]["block_unlisted_ips"])
    if settings["transport"] == "udp":
        config = MulticastConfig(**settings["udp"])
        return UdpTransport(node_id, members, settings["port"], config, time.monotonic, block_unlisted=block_unlisted)
    if settings["transport"] == "udpu":
        return UdpuTransport(node_id, members, settings["port"], block_unlisted=block_unlisted)
    from corosyncd.transport.knet import KnetTransport

    crypto = encryption(outcome).crypto(os.urandom)
    return KnetTransport(knet_config(outcome), crypto, *own_links(outcome), time.monotonic)


def set_links(transport: Transport, outcome: Outcome) -> None:
    """Open the links that a reload adds, and close those that it removes. Raises BindError, and then changes nothing."""
    if not isinstance(transport, UdpuTransport):
        transport.configure(knet_config(outcome), *own_links(outcome))


def apply_settings(transport: Transport, outcome: Outcome, keys: Mapping[str, Value], ring_settings: Mapping[str, int]) -> None:
    """Apply the live ``totem.`` keys of the map to the links of ``outcome``. ``ring_settings`` is ``TotemConfig.published``.

    Raises ValueError, and then changes nothing, if a client has stored a link mode or compression model that is not available.
    """
    block_unlisted = text_of(keys.get("totem.block_unlisted_ips")) != "no"
    if isinstance(transport, UdpuTransport):
        transport.block_unlisted = block_unlisted
        if isinstance(transport, UdpTransport):
            transport.config = transport.config._replace(interface_check=ring_settings["downcheck"] / 1000)
    else:
        from corosyncd.knet.compression import is_available

        addresses, ports = own_links(outcome)
        knet = knet_settings.derive(keys, ports, ring_settings["token"])
        if not is_available(knet["compression"]):
            raise ValueError(f"The compression model {knet['compression']!r} is not available.")
        config = knet_config(replace(outcome, settings=outcome.settings | {"knet": knet}))
        transport.configure(replace(config, block_unlisted=block_unlisted), addresses, ports)
    transport.set_dscp(integer_of(keys.get("totem.ip_dscp"), 0))
    transport.offload.enabled = _offloads(keys)


def settings_in_force(transport: Transport, ring_settings: Mapping[str, int]) -> dict[str, Value]:
    """Return the ``runtime.config.totem.`` keys of the running ring and transport."""
    if isinstance(transport, UdpuTransport):
        return dict(runtime_keys.totem_parameters({**ring_settings, "block_unlisted_ips": transport.block_unlisted}))
    from corosyncd.daemon.runtime.knet_keys import settings_keys

    config = transport.knet.config
    common = runtime_keys.totem_parameters({**ring_settings, "block_unlisted_ips": config.block_unlisted})
    return {name: value for name, value in common if ".knet_" not in name} | settings_keys(config)


def link_statistics(transport: Transport) -> dict[str, Value]:
    """What knet's links have counted; nothing with another transport."""
    if isinstance(transport, UdpuTransport):
        return {}
    from corosyncd.daemon.runtime.knet_keys import knet_keys

    return knet_keys(transport.knet)


def encryption(outcome: Outcome) -> Encryption:
    """How knet's packets are sealed."""
    from corosyncd.knet.crypto import Encryption

    return Encryption(outcome.settings["knet"]["cipher"], outcome.settings["knet"]["hash"], outcome.knet_key)


def key_change(
    outcome: Outcome,
    transport: Transport,
    loop: asyncio.AbstractEventLoop,
    ring: Ring,
    executive: Executive,
    log: Logger,
) -> KeyChange | None:
    """Make a node of knet take part in changes of the key; None with another transport."""
    if isinstance(transport, UdpuTransport):
        return None
    from corosyncd.executive.key_change import KeyChange

    change = KeyChange(loop.time, os.urandom, ring, transport.knet, encryption(outcome), log)
    executive.router.watchers["cfg"] = change.delivered
    return change


def own_links(outcome: Outcome) -> tuple[dict[int, str], dict[int, int]]:
    """This node's address and port on each link."""
    assert outcome.local is not None
    return outcome.local.links, {number: link["mcastport"] for number, link in outcome.settings["knet"]["links"].items()}


def knet_config(outcome: Outcome) -> KnetConfig:
    """The settings of knet, in the units that it uses."""
    from corosyncd.knet.config import KnetConfig, LinkConfig, LinkMode

    assert outcome.local is not None
    knet = outcome.settings["knet"]
    return KnetConfig(
        node_id=outcome.local.node_id,
        links={
            number: LinkConfig(
                ping_interval=link["knet_ping_interval"] / 1000,
                ping_timeout=link["knet_ping_timeout"] / 1000,
                pong_count=link["knet_pong_count"],
                precision=link["knet_ping_precision"],
                priority=link["knet_link_priority"],
            )
            for number, link in knet["links"].items()
        },
        hosts={node.node_id: node.links for node in outcome.nodes if node != outcome.local},
        mode=LinkMode(knet["mode"]),
        mtu=knet["mtu"],
        pmtud_interval=float(knet["pmtud_interval"]),
        block_unlisted=bool(outcome.settings["totem"]["block_unlisted_ips"]),
        compression=knet["compression"],
        compression_threshold=knet["compression_threshold"],
        compression_level=knet["compression_level"],
        names={node.node_id: node.name for node in outcome.nodes},
    )
