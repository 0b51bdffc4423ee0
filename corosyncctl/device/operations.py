"""The agent's operations on corosync-qdevice. ``device.node`` implements them. Certificates and keys are in base64."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from corosyncctl.agent.protocol import Effect, Message, Operation


@dataclass(frozen=True)
class Endpoint(Message):
    """The server to which a test connection is made."""

    host: str
    port: int
    probe: bool = False
    """Whether to try the heuristic as well."""


@dataclass(frozen=True)
class Client(Message):
    """The state of a node's corosync-qdevice."""

    missing: Sequence[str]
    """The programs that are not installed."""
    unreachable_because: str
    refused: bool
    """Whether the server's host refused the connection."""
    authority: str
    subject: str
    """The name of the cluster for which the node has a valid certificate."""
    running: bool
    algorithm: str
    probed_address: str = ""
    """The server's numeric address, if the heuristic was tried and has passed."""
    probe_obstacle: str = ""
    """Why the heuristic does not work, if it was tried."""


INSPECT: Final = Operation("device-inspect", Endpoint, Client, needs_lock=False)


@dataclass(frozen=True)
class NewKey(Message):
    """Asks for a key, in a new database that trusts the ``authority``."""

    authority: str
    cluster: str


@dataclass(frozen=True)
class SigningRequest(Message):
    """A certificate signing request."""

    request: str


REQUEST: Final = Operation("device-request", NewKey, SigningRequest)


@dataclass(frozen=True)
class Signed(Message):
    """The certificate that the server has issued."""

    certificate: str


@dataclass(frozen=True)
class Credentials(Message):
    """The cluster's certificate and its key as a PKCS #12 ``bundle``, and the server's certificate authority."""

    bundle: str = field(repr=False)
    authority: str


ACCEPT: Final = Operation("device-accept", Signed, Credentials)
EXPORT: Final = Operation("device-export", Message, Credentials, needs_lock=False)
IMPORT: Final = Operation("device-import", Credentials, Message)


@dataclass(frozen=True)
class Enable(Message):
    """Enables the service. It is started only if ``now`` is set, since its unit would also start a stopped daemon."""

    now: bool


START: Final = Operation("device-start", Enable, Effect)


@dataclass(frozen=True)
class Disable(Message):
    """Stops and disables the service. ``forget`` also deletes the certificate."""

    forget: bool


STOP: Final = Operation("device-stop", Disable, Effect, seconds=120)
