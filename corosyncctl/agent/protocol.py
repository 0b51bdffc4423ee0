"""How the operations of ``corosyncctl agent`` are declared.

A request and its reply are each one JSON object. During a rolling upgrade, this version and the oldest supported release call
each other's agents. A field that either needs is therefore not removed or retyped, and a new field has a default.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, Generic, NamedTuple, TypeVar

PROTOCOL: Final = 1
"""The version of the request format."""
PROXMOX_FILE: Final = "/etc/pve/corosync.conf"
Json = dict[str, Any]


@dataclass(frozen=True)
class Message:
    """The base class of requests and replies, and the empty message."""

    @property
    def problems(self) -> Sequence[str]:
        """What a reply reports as wrong, although the operation has run. A step fails if there is anything."""
        return ()

    @property
    def changed(self) -> bool:
        """Whether an operation that needs the lock has changed its host. It has, unless its reply has a field of this name."""
        return True


@dataclass(frozen=True)
class Effect(Message):
    """A reply that only says whether the operation had anything to do."""

    changed: bool = True


Request = TypeVar("Request", bound=Message)
Reply = TypeVar("Reply", bound=Message)


@dataclass(frozen=True)
class Operation(Generic[Request, Reply]):
    """An idempotent operation on one host."""

    name: str
    request: type[Request]
    reply: type[Reply]
    needs_lock: bool = True
    """Whether it can change the host."""
    seconds: float = 60.0
    """How long the caller waits for the reply."""

    def served_by(self, run: Callable[[str, Request], Reply]) -> Handler:
        """Pair the operation with its implementation, which takes the path of the configuration and the request."""
        return Handler(self, run)


class Handler(NamedTuple):
    """An operation and the agent's implementation of it."""

    operation: Operation[Any, Any]
    run: Callable[[str, Any], Message]


@dataclass(frozen=True)
class Proof:
    """The caller's claim to the cluster lock."""

    folder: str
    token: str


@dataclass(frozen=True)
class Envelope:
    """The fields that accompany every request."""

    protocol: int
    lock: Proof | None = None


class HostFailure(NamedTuple):
    """Why a host did not carry out an operation."""

    reason: str
    unreachable: bool = False
    """Whether the host may be down."""
