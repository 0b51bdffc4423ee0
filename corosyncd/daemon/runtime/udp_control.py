"""Configures the udpu and udp transports."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from math import inf
from typing import Self

from corosyncd.config.defaults import is_enabled
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.executive.statistics import Parts
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.values import Value
from corosyncd.log.api import Logger
from corosyncd.totem.ring import Ring
from corosyncd.transport.udp import MulticastConfig, UdpTransport
from corosyncd.transport.udpu import UdpuTransport


class UdpControl:
    """The ``TransportControl`` of the transports with one link and no encryption."""

    def __init__(self, transport: UdpuTransport) -> None:
        self.transport = transport

    @classmethod
    def open(cls, outcome: LoadedConfiguration) -> Self:
        """Open and bind the sockets. Raises BindError."""
        assert outcome.local is not None
        node_id, members, settings = outcome.local.node_id, outcome.addresses, outcome.settings
        port, block_unlisted = settings["port"], bool(settings["totem"]["block_unlisted_ips"])
        if settings["udp"] is not None:
            config = MulticastConfig(**settings["udp"])
            return cls(UdpTransport(node_id, members, port, config, time.monotonic, block_unlisted=block_unlisted))
        return cls(UdpuTransport(node_id, members, port, block_unlisted=block_unlisted))

    def set_links(self, outcome: LoadedConfiguration) -> None:
        """Do nothing, because a reload cannot change the only link."""

    def reaches(self, nodes: Iterable[int]) -> bool:
        return True

    def reliable_until(self, nodes: Iterable[int]) -> float:
        return inf

    def check_settings(self, outcome: LoadedConfiguration, keys: Mapping[str, Value], ring_settings: Mapping[str, int]) -> None:
        """Do nothing, because every value is usable."""

    def apply_settings(self, outcome: LoadedConfiguration, keys: Mapping[str, Value], ring_settings: Mapping[str, int]) -> None:
        self.transport.block_unlisted = is_enabled(keys.get, "totem.block_unlisted_ips")
        if isinstance(self.transport, UdpTransport):
            self.transport.config = self.transport.config._replace(interface_check=ring_settings["downcheck"] / 1000)

    def settings_in_force(self, ring_settings: Mapping[str, int]) -> dict[str, Value]:
        return dict(runtime_keys.totem_parameters({**ring_settings, "block_unlisted_ips": self.transport.block_unlisted}))

    def statistics(self) -> Parts:
        return {}

    def link_states(self, node_id: int | None) -> dict[str, Value]:
        return {}

    def encryption(self, outcome: LoadedConfiguration) -> None:
        return None

    def key_change(self, outcome: LoadedConfiguration, clock: Callable[[], float], ring: Ring, log: Logger) -> None:
        return None
