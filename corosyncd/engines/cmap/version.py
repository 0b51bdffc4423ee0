"""The configuration version check: a node shuts down if it joins a cluster that has a newer version.

The check runs once, in the first synchronisation after the node's initial ring, because later differences can come from a reload
in progress. A node without a version (0) never shuts down.

Source: docs/protocol/services.md §6.2.
"""

from __future__ import annotations


class VersionCheck:
    """Compares the local version with the highest one seen in a synchronisation round."""

    def __init__(self, done: bool = False) -> None:
        """``done`` is True if a previous engine process has already made the check."""
        self.done = done
        self._own = 0
        self._highest = 0
        self._has_previous_ring = False

    def begin(self, own: int, has_previous_ring: bool) -> None:
        """Start a round. ``has_previous_ring`` is False only on the node's first ring, whose transitional membership is empty."""
        self._own = self._highest = own
        self._has_previous_ring = has_previous_ring

    def seen(self, version: int) -> None:
        """Record another node's version."""
        self._highest = max(self._highest, version)

    def conclude(self) -> str | None:
        """Finish the round. Return the reason why this node must shut down, or None."""
        if not self._has_previous_ring or self.done:
            return None
        self.done = True
        if self._own == 0 or self._highest == self._own:
            return None
        return f"Received config version ({self._highest}) is different than my config version ({self._own})! Exiting"
