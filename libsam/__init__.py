"""The simple availability manager, which supervises a process and kills or restarts it when it hangs.

Example::

    with supervised(1000, Policy.RESTART) as sam:   # Forks; only the supervised child continues.
        while work():
            sam.hc_send()

    @supervised(1000, Policy.QUORUM_RESTART | Policy.CMAP)
    def main(sam: Sam) -> None: ...
"""

from coroipc.errors import (
    AccessDenied,
    BadHandle,
    BadOperation,
    Busy,
    CorosyncError,
    InheritedConnection,
    InvalidParameter,
    LibraryError,
    MessageError,
    NoMemory,
    NoResources,
    NoSections,
    NoSpace,
    NotSupported,
    SecurityError,
    Status,
    TimedOut,
    TooBig,
    TryAgain,
)
from libsam.api import Sam
from libsam.health import HealthCheck
from libsam.policy import DATA_LIMIT, INTERVAL_LIMIT_MS, Policy
from libsam.scope import supervised
from libsam.states import State

__all__ = [
    "DATA_LIMIT",
    "INTERVAL_LIMIT_MS",
    "AccessDenied",
    "BadHandle",
    "BadOperation",
    "Busy",
    "CorosyncError",
    "HealthCheck",
    "InheritedConnection",
    "InvalidParameter",
    "LibraryError",
    "MessageError",
    "NoMemory",
    "NoResources",
    "NoSections",
    "NoSpace",
    "NotSupported",
    "Policy",
    "Sam",
    "SecurityError",
    "State",
    "Status",
    "TimedOut",
    "TooBig",
    "TryAgain",
    "supervised",
]
