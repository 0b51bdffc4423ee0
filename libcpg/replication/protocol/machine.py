"""What the protocol needs of an application."""

from typing import Protocol


class StateMachine(Protocol):
    """The replicated part of an application. Only one of its methods runs at a time."""

    def apply(self, command: bytes, /) -> bytes:
        """Execute a confirmed command and return its result.

        Both effect and result must depend only on the state and the command: no clocks, random numbers, I/O or set order. An
        exception becomes the submitter's CommandFailed and undoes nothing, so validate first. The replicas compare their results:
        JSON by its value, and anything else by its bytes. A pickled result fails with CommandFailed.
        """

    def snapshot(self) -> bytes:
        """Return the whole state."""

    def restore(self, snapshot: bytes, /) -> None:
        """Replace the whole state with another replica's snapshot. An exception stops this replica."""
