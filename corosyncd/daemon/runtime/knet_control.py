"""Configures the knet transport."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Self

from corosyncd.config import knet_settings
from corosyncd.config.defaults import is_enabled
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.settings import KnetSettings
from corosyncd.daemon.runtime.knet_keys import (
    connected_keys,
    settings_keys,
    state_keys,
    statistics_parts,
)
from corosyncd.executive.key_change import CryptoKeyChange
from corosyncd.executive.statistics import Parts
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.values import Value
from corosyncd.knet.compression import why_unusable
from corosyncd.knet.config import KnetConfig, LinkConfig, LinkMode
from corosyncd.knet.crypto import Encryption
from corosyncd.log.api import Logger
from corosyncd.totem.ring import Ring
from corosyncd.transport.knet import KnetTransport


class KnetControl:
    """The ``TransportControl`` of knet."""

    def __init__(self, transport: KnetTransport) -> None:
        self.transport = transport

    @classmethod
    def open(cls, outcome: LoadedConfiguration) -> Self:
        """Open and bind the sockets. Raises BindError."""
        crypto = cls.encryption(outcome).crypto(os.urandom)
        return cls(KnetTransport(_config(outcome, outcome.knet), crypto, *_own_links(outcome), time.monotonic))

    def set_links(self, outcome: LoadedConfiguration) -> None:
        self.transport.configure(_config(outcome, outcome.knet), *_own_links(outcome))

    def reaches(self, nodes: Iterable[int]) -> bool:
        return all(self.transport.knet.hosts[node].active_links for node in nodes)

    def reliable_until(self, nodes: Iterable[int]) -> float:
        return self.transport.knet.reliable_until(frozenset(nodes))

    def check_settings(self, outcome: LoadedConfiguration, keys: Mapping[str, Value], ring_settings: Mapping[str, int]) -> None:
        config = _live_config(outcome, keys, ring_settings)
        if reason := why_unusable(config.compression, config.compression_level):
            raise ValueError(f"The compression model {config.compression!r} is not available ({reason}).")

    def apply_settings(self, outcome: LoadedConfiguration, keys: Mapping[str, Value], ring_settings: Mapping[str, int]) -> None:
        self.transport.configure(_live_config(outcome, keys, ring_settings), *_own_links(outcome))

    def settings_in_force(self, ring_settings: Mapping[str, int]) -> dict[str, Value]:
        config = self.transport.knet.config
        common = runtime_keys.totem_parameters({**ring_settings, "block_unlisted_ips": config.block_unlisted})
        return {name: value for name, value in common if ".knet_" not in name} | settings_keys(config, self.transport.ports)

    def statistics(self) -> Parts:
        return statistics_parts(self.transport.knet, time.monotonic())

    def link_states(self, node_id: int | None) -> dict[str, Value]:
        knet = self.transport.knet
        return connected_keys(knet) if node_id is None else state_keys(knet, node_id, time.monotonic())

    @staticmethod
    def encryption(outcome: LoadedConfiguration) -> Encryption:
        return Encryption(outcome.knet["cipher"], outcome.knet["hash"], outcome.knet_key)

    def key_change(self, outcome: LoadedConfiguration, clock: Callable[[], float], ring: Ring, log: Logger) -> CryptoKeyChange:
        return CryptoKeyChange(clock, os.urandom, ring, self.transport.knet, self.encryption(outcome), log)


def _own_links(outcome: LoadedConfiguration) -> tuple[dict[int, str], dict[int, int]]:
    """This node's address and port on each link."""
    assert outcome.local is not None
    return outcome.local.links, {number: link["mcastport"] for number, link in outcome.knet["links"].items()}


def _live_config(outcome: LoadedConfiguration, keys: Mapping[str, Value], ring_settings: Mapping[str, int]) -> KnetConfig:
    """Return the configuration that the map's keys give the links of ``outcome``."""
    knet = knet_settings.derive(keys, _own_links(outcome)[1], ring_settings["token"])
    return replace(_config(outcome, knet), block_unlisted=is_enabled(keys.get, "totem.block_unlisted_ips"))


def _config(outcome: LoadedConfiguration, knet: KnetSettings) -> KnetConfig:
    """Convert the knet settings to a ``KnetConfig``, with times in seconds."""
    assert outcome.local is not None
    own = outcome.local.links  # Excludes links on which this node's name is still unresolved.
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
            if number in own
        },
        hosts={
            node.node_id: {number: address for number, address in node.links.items() if number in own}
            for node in outcome.nodes
            if node != outcome.local
        },
        mode=LinkMode(knet["mode"]),
        mtu=knet["mtu"],
        fast_ping=knet["fast_ping"],
        timeouts=knet["eviction_ms"] / 1000,
        pmtud_interval=float(knet["pmtud_interval"]),
        block_unlisted=bool(outcome.settings["totem"]["block_unlisted_ips"]),
        compression=knet["compression"],
        compression_threshold=knet["compression_threshold"],
        compression_level=knet["compression_level"],
        names={node.node_id: node.name for node in outcome.nodes},
    )
