"""The cpg engine's debug and trace messages. Each begins with upstream's text (exec/cpg.c).

Callers test ``debug`` or ``trace`` first, so that a disabled message is never built or sent to the executive.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from corosyncd.engines.cfg.nodes import NodeList
from corosyncd.engines.cpg.connection import CpgConnection
from corosyncd.engines.cpg.processes import Place
from corosyncd.engines.cpg.wire import Process
from corosyncd.engines.engine import Host
from corosyncd.icmap.runtime_keys import RESOLVED
from corosyncd.log import settings
from corosyncd.log.levels import Priority

TRACKED: Final = (settings.PREFIX, "nodelist.", RESOLVED)
"""The key prefixes that the tracer needs.

``runtime.members.`` also has the node addresses, but tracking it would cost messages at every membership change.
"""
_ESCAPES: Final = {code: f"\\x{code:02X}" for code in range(256) if not 0x20 <= code < 0x7F} | {ord("\\"): "\\\\"}


class Tracer:
    """Logs group changes and multicast requests."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.debug = False
        self.trace = False
        self._addresses: dict[int, str] = {}

    def configure(self) -> None:
        """Update the log level and the node addresses from the tracked keys."""
        self._addresses.clear()
        threshold = settings.from_keys(self._host.keys(settings.PREFIX), "/")[0].threshold("CPG")
        self.debug, self.trace = threshold >= Priority.DEBUG, threshold >= Priority.TRACE

    def process(self, node: int, process: Process, joined: bool) -> None:
        """Log a join or a leave that the ring has delivered."""
        name, pid, _ = process
        log = self._host.logger.bind(node=node, address=self._address(node), client_pid=pid, group=_escaped(name))
        log.debug("cpg_joined" if joined else "cpg_left")

    def synchronised(self, name: bytes, places: Iterable[Place], joined: bool) -> None:
        """Log the joins or leaves that a change of the ring has caused."""
        for index, (node, pid) in enumerate(places):
            log = self._host.logger.bind(node=node, address=self._address(node), client_pid=pid, group=_escaped(name))
            log.debug("cpg_joined_with_node" if joined else "cpg_left_with_node", index=index)

    def request(self, connection: CpgConnection, fragment: bool = False, zero_copy: bool = False) -> None:
        """Log a multicast request."""
        self._host.logger.log(
            "trace",
            "cpg_mcast_requested",
            connection=connection.client.identifier,
            client_pid=connection.client.pid,
            group=_escaped(connection.group),
            fragment=fragment,
            zero_copy=zero_copy,
        )

    def _address(self, node: int) -> str:
        if node not in self._addresses:
            links = NodeList(self._host).addresses(node).items()
            self._addresses[node] = "".join(f"r({link}) ip({address}) " for link, address in links)
        return self._addresses[node]


def _escaped(name: bytes) -> str:
    return name.decode("latin-1").translate(_ESCAPES)
