"""The exception for a failed startup."""

from __future__ import annotations


class StartError(Exception):
    """The node cannot start; ``status`` is the exit status."""

    def __init__(self, message: str, status: int) -> None:
        """``message`` is one line that names what failed and what to do."""
        super().__init__(message)
        self.status = status
