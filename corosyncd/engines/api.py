"""The public API for loadable service engines (docs/howto/engines.md). Test doubles are in ``corosyncd.engines.testing``."""

from coroipc.errors import CorosyncError, MessageError, Status
from coroipc.layouts import status_response
from coroipc.map_values import ValueType
from corosyncd.engines.engine import (
    Buffer,
    Client,
    ConfigurationError,
    Description,
    Engine,
    Host,
    KeyChange,
    KeyOperation,
    MulticastClass,
    SharedFile,
    Unconfirmed,
)
from corosyncd.engines.machine import Machine
from corosyncd.engines.wire import HEADER_SIZE
from corosyncd.icmap.values import Value, text, uint8, uint32, uint64
from corosyncd.log.api import Logger
from corosyncd.totem.events import RingId

__all__ = [
    "HEADER_SIZE",
    "Buffer",
    "Client",
    "ConfigurationError",
    "CorosyncError",
    "Description",
    "Engine",
    "Host",
    "KeyChange",
    "KeyOperation",
    "Logger",
    "Machine",
    "MessageError",
    "MulticastClass",
    "RingId",
    "SharedFile",
    "Status",
    "Unconfirmed",
    "Value",
    "ValueType",
    "status_response",
    "text",
    "uint8",
    "uint32",
    "uint64",
]
