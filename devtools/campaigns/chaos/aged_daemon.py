"""Run the daemon with its counters close to overflow: ``python -m devtools.campaigns.chaos.aged_daemon OPTIONS``.

The constructors are patched before the daemon forks, so engines inherit the change. Compiled classes cannot be patched.
Totem's frame and token numbers restart with every ring and must agree with upstream nodes, so they are left alone.
"""

from __future__ import annotations

import itertools
import sys
from collections import defaultdict
from typing import Any, Final

from coroipc.server.connection import Connection
from coroipc.server.event_queue import EventQueue
from coroipc.server.server import Server
from corosyncd.daemon.main import main
from corosyncd.engines.calls import Calls
from corosyncd.engines.cmap.engine import CmapEngine
from corosyncd.executive.config_map_owner import ConfigMapOwner
from corosyncd.executive.published_keys import Members
from corosyncd.knet.knet import Knet
from corosyncd.knet.link import Link
from corosyncd.totem.srp.ordering import Ordering
from corosyncd.totem.statistics import COUNTERS, Statistics

AGED: Final = (1 << 32) - 2


def age(kind: Any, **counters: object) -> None:
    """Make every new instance of a class start with these values. Its constructor fails if a counter has been renamed."""
    construct = kind.__init__

    def construct_aged(self: object, *arguments: Any, **named: Any) -> None:
        construct(self, *arguments, **named)
        for name, value in counters.items():
            assert hasattr(self, name), f"{kind.__name__} has no counter {name}"
            setattr(self, name, value)

    kind.__init__ = construct_aged


if __name__ == "__main__":
    age(Knet, _sequence=0xFFFF - 500, sealed_packets=AGED, opened_packets=AGED)
    age(Link, up_count=AGED + 1, down_count=AGED + 1)
    age(Ordering, this_seqno=AGED)
    age(Statistics, **dict.fromkeys(COUNTERS, AGED))
    age(Members, _join_counts=defaultdict(lambda: AGED))
    age(ConfigMapOwner, _next_confirm=AGED)
    age(Calls, _next_token=AGED)
    age(CmapEngine, _handles=itertools.count(AGED))
    age(Server, _identifiers=itertools.count(AGED), closed_count=AGED)
    age(Connection, requests=AGED, _wakeups=AGED, responses=AGED, recv_retries=AGED, flow_control_count=AGED)
    age(EventQueue, sent=AGED, dispatched=AGED, send_retries=AGED)
    sys.exit(main())
