"""Divides the settings that need a restart into those for a rolling restart, and those that need all nodes stopped."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

_ISOLATING: Final = re.compile(
    r"totem\.(transport|clear_node_high_bit|interface\.\d\.(mcastport|mcastaddr|broadcast|knet_transport))|quorum\.provider"
)


def needing_all_stopped(names: Iterable[str], settings: Mapping[str, object]) -> list[str]:
    """Return those of these changed settings with which a node could not work with the others. ``settings`` are the new ones."""
    # The udp transport derives its multicast address from these two, and a quorum device knows a cluster by its name.
    derived = settings.get("totem.transport") == "udp" and not any(key.endswith(".mcastaddr") for key in settings)
    conditional = {"totem.cluster_name": derived or "quorum.device.model" in settings, "totem.ip_version": derived}
    return [name for name in names if _ISOLATING.fullmatch(name) or conditional.get(name)]
