"""Opens the transport that a configuration selects."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Protocol

from corosyncd.config.defaults import is_enabled
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.daemon.runtime.udp_control import UdpControl
from corosyncd.executive.statistics import Parts
from corosyncd.icmap.values import Value, integer_of
from corosyncd.log.api import Logger
from corosyncd.totem.ring import Ring
from corosyncd.transport.protocol import Transport

if TYPE_CHECKING:
    from corosyncd.executive.key_change import CryptoKeyChange
    from corosyncd.knet.crypto import Encryption

NAMES = {"knet": "Kronosnet", "udpu": "UDP/IP Unicast", "udp": "UDP/IP Multicast"}
"""The transports' names in upstream's log."""
IPV4_HEADERS = 20 + 8
IPV6_HEADERS = 40 + 8


class TransportControl(Protocol):
    """Connects a ``Transport`` to the configuration and the map. ``ring_settings`` is ``TotemConfig.published``."""

    @property
    def transport(self) -> Transport: ...

    def set_links(self, outcome: LoadedConfiguration) -> None:
        """Open the links that a reload adds, and close those that it removes. On BindError, nothing is changed."""

    def reaches(self, nodes: Iterable[int]) -> bool:
        """Whether frames can be sent to all of these nodes, which ``set_links`` has added."""

    def reliable_until(self, nodes: Iterable[int]) -> float:
        """Return the time after which missing heartbeats may stop the traffic to all of these nodes."""

    def check_settings(self, outcome: LoadedConfiguration, keys: Mapping[str, Value], ring_settings: Mapping[str, int]) -> None:
        """Try out the arguments of ``apply_settings``, changing nothing.

        Raises ValueError for an unavailable link mode or compression model.
        """

    def apply_settings(self, outcome: LoadedConfiguration, keys: Mapping[str, Value], ring_settings: Mapping[str, int]) -> None:
        """Apply the map's runtime-changeable ``totem.`` keys, which have been checked, to the links of ``outcome``."""

    def settings_in_force(self, ring_settings: Mapping[str, int]) -> dict[str, Value]:
        """Return the ``runtime.config.totem.`` keys of the running ring and transport."""

    def statistics(self) -> Parts:
        """Return the parts of the statistics that describe the links."""

    def link_states(self, node_id: int | None) -> dict[str, Value]:
        """See ``Hooks.link_states``."""

    def encryption(self, outcome: LoadedConfiguration) -> Encryption | None:
        """Return the cipher, hash and key of ``outcome``; None if the transport cannot encrypt."""

    def key_change(
        self, outcome: LoadedConfiguration, clock: Callable[[], float], ring: Ring, log: Logger
    ) -> CryptoKeyChange | None:
        """Return this node's participant in key changes; None if the transport cannot encrypt."""


def open_transport(outcome: LoadedConfiguration, *, link_delay: float | None = None) -> TransportControl:
    """Open and bind the sockets. Raises BindError. Given ``link_delay``, knet starts with ``LinkMonitor.delay_links``."""
    control: TransportControl
    if outcome.settings["transport"] == "knet":
        from corosyncd.daemon.runtime.knet_control import KnetControl  # Imported late to save memory with other transports.

        control = knet = KnetControl.open(outcome)
        if link_delay is not None:
            knet.transport.knet.delay_links(link_delay)
    else:
        control = UdpControl.open(outcome)
    set_socket_options(control.transport, dict(outcome.keys))
    return control


def packet_headers(outcome: LoadedConfiguration) -> int:
    """Return the bytes of ``totem.netmtu`` that the IP and UDP headers take. knet fits its own packets to the path."""
    if outcome.settings["transport"] == "knet":
        return 0
    assert outcome.local is not None
    return IPV6_HEADERS if any(":" in address for address in outcome.local.links.values()) else IPV4_HEADERS


def announce_links(outcome: LoadedConfiguration, log: Logger) -> None:
    """Log this node's links, as upstream does at a start and at each reload."""
    assert outcome.local is not None
    for link, address in outcome.local.links.items():
        log.info("link_configuring", link=link)
        if outcome.settings["transport"] == "knet":
            log.info("link_configured", link=link, address=address, port=outcome.knet["links"][link]["mcastport"])


def set_socket_options(transport: Transport, keys: Mapping[str, Value]) -> None:
    """Apply the settings that all transports share. Raises OSError if the packets cannot be marked."""
    transport.offload.enabled = is_enabled(keys.get, "totem.segment_offload")
    transport.set_dscp(integer_of(keys.get("totem.ip_dscp"), 0))
