"""Client library for the quorum service: whether this part of the cluster may act, and who is in it.

with Quorum() as quorum:
    print(quorum.getquorate())
    quorum.trackstart()
    for event in quorum.events(timeout=1.0):
        print(event)
"""

from typing import TYPE_CHECKING

from coroipc.library import on_demand
from libquorum.api import Quorum
from libquorum.messages import (
    Event,
    Model,
    NodeListNotification,
    Provider,
    QuorumNotification,
    QuorumNotificationV0,
    Track,
)

if TYPE_CHECKING:
    from libquorum.async_api import AsyncQuorum
else:
    __getattr__ = on_demand(__name__, "AsyncQuorum")

__all__ = [
    "AsyncQuorum",
    "Event",
    "Model",
    "NodeListNotification",
    "Provider",
    "Quorum",
    "QuorumNotification",
    "QuorumNotificationV0",
    "Track",
]
