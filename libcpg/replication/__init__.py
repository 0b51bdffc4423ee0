"""Replicated state machines for long-running services whose state fits in memory.

Example::

    with ReplicatedDictionary("settings", replicas=[1, 2, 3], create=True, state_directory="/var/lib/settings") as settings:
        settings.set("colour", b"red")
        print(settings.get("colour"))
"""

import sys

from coroipc.errors import (
    AccessDenied,
    BadHandle,
    BadOperation,
    CorosyncError,
    Exist,
    FailedOperation,
    InheritedConnection,
    InvalidParameter,
    LibraryError,
    NameTooLong,
    NotSupported,
    QueueFull,
    TimedOut,
    TooBig,
    TryAgain,
)
from libcpg.replication.async_replica import AsyncReplica
from libcpg.replication.core import Core
from libcpg.replication.dictionary import AsyncReplicatedDictionary, ReplicatedDictionary
from libcpg.replication.disk.storage import StateDirectory
from libcpg.replication.errors import CommandFailed, Diverged, LockLost, NotApplied, OutcomeUnknown, StateLost
from libcpg.replication.lock import AsyncLock, Lock
from libcpg.replication.lock_conditions import LockCondition
from libcpg.replication.protocol.machine import StateMachine
from libcpg.replication.replica import Replica
from libcpg.replication.status import State, Status
from libcpg.replication.values import Change, Entry, Holder
from libcpg.replication.watch import AsyncWatch, Watch

__all__ = [
    "AccessDenied",
    "AsyncLock",
    "AsyncReplica",
    "AsyncReplicatedDictionary",
    "AsyncWatch",
    "BadHandle",
    "BadOperation",
    "Change",
    "CommandFailed",
    "Core",
    "CorosyncError",
    "Diverged",
    "Entry",
    "Exist",
    "FailedOperation",
    "Holder",
    "InheritedConnection",
    "InvalidParameter",
    "LibraryError",
    "Lock",
    "LockCondition",
    "LockLost",
    "NameTooLong",
    "NotApplied",
    "NotSupported",
    "OutcomeUnknown",
    "QueueFull",
    "Replica",
    "ReplicatedDictionary",
    "State",
    "StateDirectory",
    "StateLost",
    "StateMachine",
    "Status",
    "TimedOut",
    "TooBig",
    "TryAgain",
    "Watch",
]

for _name in __all__:  # Tracebacks and pickles then name a path that is stable.
    if getattr(globals()[_name], "__module__", "").startswith(f"{__name__}."):
        globals()[_name].__module__ = __name__
for _name in ("dictionary_state", "lock_table"):  # Stored pickles of Entry, Change and Holder name these, up to 2.0.0.
    sys.modules[f"{__name__}.{_name}"] = sys.modules[__name__]
