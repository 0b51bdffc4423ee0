"""The map keys that describe the ring's members and this node's engines.

Source: docs/protocol/services.md §1.2, docs/protocol/configuration.md §17.3, docs/protocol/client-api.md §2.4.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from corosyncd.executive.engine_state import EngineState
from corosyncd.icmap.runtime_keys import Keys
from corosyncd.icmap.values import Value, counter32, text, uint16, uint32, uint64

COUNTER_PERIOD = 1.0
"""Seconds between updates of the engines' counters in the map. They are never updated per message."""
_ZERO = uint64(0)


class Members:
    """Tracks every node that has been a member since the daemon started."""

    def __init__(self, addresses: Mapping[int, str]) -> None:
        """``addresses``: each node's address on link 0, until ``set_links`` is called."""
        self._links: Mapping[int, Mapping[int, str]] = {node: {0: address} for node, address in addresses.items()}
        self._join_counts: Counter[int] = Counter()

    def set_links(self, links: Mapping[int, Mapping[int, str]]) -> Keys:
        """Use these addresses, by node id and link number; return the updated keys of nodes that have been members."""
        self._links = links
        return [self._address_key(node) for node in self._join_counts if node in links]

    def _address_key(self, node: int) -> tuple[str, Value]:
        # As upstream does, show a link-local address without its interface.
        links = (f"r({link}) ip({address.partition('%')[0]}) " for link, address in self._links.get(node, {0: ""}).items())
        return f"runtime.members.{node}.ip", text("".join(links))

    def joined(self, nodes: Iterable[int]) -> Keys:
        """Return the keys for the nodes that joined in a regular configuration."""
        keys: Keys = []
        for node in nodes:
            self._join_counts[node] += 1
            prefix = f"runtime.members.{node}"
            keys += [
                self._address_key(node),
                (f"{prefix}.join_count", counter32(self._join_counts[node])),
                (f"{prefix}.status", text("joined")),
            ]
        return keys


def left(nodes: Iterable[int]) -> Keys:
    """Return the keys for the nodes that left in a transitional configuration."""
    return [(f"runtime.members.{node}.status", text("left")) for node in nodes]


def of_loaded(engine: EngineState) -> Keys:
    """Return the keys for a newly loaded engine, including its current counters."""
    prefix = f"internal_configuration.service.{engine.service_id}"
    return [
        (f"{prefix}.name", text(engine.load_name)),
        (f"{prefix}.ver", uint32(0)),
        (f"runtime.services.{engine.name}.service_id", uint16(engine.service_id)),
        *_counters(engine),
    ]


def changed_counters(engines: Iterable[EngineState]) -> Keys:
    """Return the counters that have changed since the last call, and mark them as published."""
    changed: Keys = []
    for engine in engines:
        counters = _counters(engine)
        changed += [(name, value) for name, value in counters if engine.published.get(name, _ZERO) != value]
        engine.published = dict(counters)
    return changed


def _counters(engine: EngineState) -> Keys:
    """Return the engine's counts of sent and received messages, by function."""
    return [
        (f"runtime.services.{engine.name}.{function}.{direction}", uint64(counts[function]))
        for function in range(engine.functions)
        for direction, counts in (("tx", engine.tx), ("rx", engine.rx))
    ]
