"""One probe call per engine, with which tests check that the engine is serving and a connection is still alive."""

from __future__ import annotations

import select
from collections.abc import Callable
from typing import Any

from coroipc.errors import TryAgain
from corosynclab import DEADLINE
from libcfg import Cfg
from libcmap import Cmap
from libcpg import Cpg
from libquorum import Quorum
from libvotequorum import Votequorum

RETURN_SECONDS = 2.0
"""Time allowed from an engine's death until its replacement serves clients."""
LIBRARIES: dict[str, tuple[Callable[..., Any], Callable[[Any], object]]] = {
    "cmap": (Cmap, lambda cmap: cmap.get("totem.cluster_name")),
    "cpg": (Cpg, lambda cpg: cpg.local_nodeid()),
    "votequorum": (Votequorum, lambda votequorum: votequorum.getinfo()),
    "quorum": (Quorum, lambda quorum: quorum.getquorate()),
    "cfg": (Cfg, lambda cfg: cfg.local_nodeid()),
}
"""Each engine's client class, and a call that the engine handles locally."""


def answered(connection: object, call: Callable[[Any], object]) -> bool:
    """Make a call and return True, or False on TryAgain. Other errors propagate."""
    try:
        call(connection)
    except TryAgain:
        return False
    return True


def wait_closed(connection: Any) -> None:
    """Wait until the daemon closes the connection."""
    poller = select.poll()
    poller.register(connection.fileno(), select.POLLRDHUP)
    assert poller.poll(DEADLINE * 1000), "the connection is still open"
