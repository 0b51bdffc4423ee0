"""Client library for the cfg service: state of links and nodes, reload, shutdown.

with Cfg() as cfg:
    print(cfg.local_nodeid(), cfg.node_addresses())
    for interface in cfg.ring_status():
        print(interface.name, interface.status)
"""

from typing import TYPE_CHECKING

from coroipc.library import on_demand
from libcfg.api import Cfg
from libcfg.messages import Interface, LinkStatus, NodeStatus, ShutdownFlag, ShutdownRequested

if TYPE_CHECKING:
    from libcfg.async_api import AsyncCfg
else:
    __getattr__ = on_demand(__name__, "AsyncCfg")

__all__ = [
    "AsyncCfg",
    "Cfg",
    "Interface",
    "LinkStatus",
    "NodeStatus",
    "ShutdownFlag",
    "ShutdownRequested",
]
