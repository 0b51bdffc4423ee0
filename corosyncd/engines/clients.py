"""Who serves the connections of an engine's clients: the daemon's IPC server, or a simulated one."""

from __future__ import annotations

from collections.abc import Sequence

from coroipc.errors import NotSupported
from corosyncd.engines.engine import Buffer, Client, SharedFile
from corosyncd.icmap.values import Value


class Clients:
    """What the engine's host needs of them. As it stands here it is that of an engine without requests: nobody connects.

    No method calls back into the engine. A client that has gone is ignored.
    """

    def respond(self, client: Client, response: bytes) -> None:
        """Write the response to the client's outstanding request."""

    def count_refusal(self, client: Client, status: int) -> None:
        """Count a request that the engine does not see: TRY_AGAIN is overload, everything else an invalid request."""

    def notify(self, client: Client, event: bytes) -> None:
        """Queue an event for the client."""

    def notify_many(self, client: Client, events: list[bytes]) -> None:
        """Queue several events for the client. The list remains the caller's."""
        for event in events:
            self.notify(client, event)

    def notify_in_place(self, client: Client, pieces: Sequence[Buffer]) -> None:
        """Hand the client the event that these pieces make up, behind those that are queued."""
        self.notify(client, b"".join(pieces))

    def disconnect(self, client: Client, reason: str) -> None:
        """Close the connection soon; ``EngineHost.gone`` follows."""

    def take_file(self, client: Client, path: bytes, prefix: str, size: int) -> SharedFile:
        """Map the file that a client shares for zero-copy messages."""
        raise NotSupported("a shared file")

    def set_flow_control(self, client: Client, value: int) -> None:
        """The engine's own wish for the flow-control word of one connection."""

    def set_admission(self, flow: int) -> None:
        """Store the flow-control word of all present connections; 0: requests that waited are looked at again."""

    def resume(self) -> None:
        """Retry the requests and connections that waited for the executive."""

    def accept(self, accepting: bool) -> None:
        """Whether clients may connect (else they are told to try again)."""

    def refuse(self, users: Sequence[int], groups: Sequence[int]) -> None:
        """From now on refuse these user ids, and clients that only one of these group ids lets in."""

    def flush(self) -> None:
        """Write the queued events."""

    def close_all(self) -> list[Client]:
        """Close every connection and the listening socket, at once; the clients that were connected."""
        return []

    def statistics(self) -> dict[str, Value]:
        """Counters by their keys in the stats map."""
        return {}

    def clear_statistics(self) -> None:
        """Counters begin at zero."""
