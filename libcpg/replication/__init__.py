"""Replicated state machines for long-running services whose state fits in memory.

Example::

    with ReplicatedDictionary("settings", replicas=[1, 2, 3], create=True, state_directory="/var/lib/settings") as settings:
        settings.set("colour", b"red")
        print(settings.get("colour"))
"""

import sys

from libcpg.replication.async_replica import AsyncReplica
from libcpg.replication.core import Core
from libcpg.replication.dictionary import AsyncReplicatedDictionary, ReplicatedDictionary
from libcpg.replication.disk.storage import StateDirectory
from libcpg.replication.errors import CommandFailed, Diverged, LockLost, NotApplied, OutcomeUnknown, StateLost
from libcpg.replication.lock import AsyncLock, Lock
from libcpg.replication.protocol.machine import StateMachine
from libcpg.replication.replica import Replica
from libcpg.replication.state.dictionary import Change, Entry
from libcpg.replication.state.lock_table import Holder
from libcpg.replication.status import State, Status
from libcpg.replication.watch import AsyncWatch, Watch

__all__ = [
    "AsyncLock",
    "AsyncReplica",
    "AsyncReplicatedDictionary",
    "AsyncWatch",
    "Change",
    "CommandFailed",
    "Core",
    "Diverged",
    "Entry",
    "Holder",
    "Lock",
    "LockLost",
    "NotApplied",
    "OutcomeUnknown",
    "Replica",
    "ReplicatedDictionary",
    "State",
    "StateDirectory",
    "StateLost",
    "StateMachine",
    "Status",
    "Watch",
]

for _name in __all__:  # Tracebacks and pickles then name a path that is stable.
    globals()[_name].__module__ = __name__
for _name in ("dictionary_state", "lock_table"):  # Stored pickles of Entry, Change and Holder name these, up to 2.0.0.
    sys.modules[f"{__name__}.{_name}"] = sys.modules[__name__]
