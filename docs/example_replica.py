"""The former name of ``docs.examples.ledger``."""

import json
import warnings

from docs.examples import ledger
from docs.examples.ledger import GROUP, Entry, Member, Place
from libcpg import Deliver, Event

__all__ = ["GROUP", "Entry", "Ledger", "Member", "Place"]

warnings.warn("docs.example_replica is deprecated; use docs.examples.ledger", DeprecationWarning, stacklevel=2)


class Ledger(ledger.Ledger):
    """Adds ``delivered_here``, which earlier releases offered."""

    def __init__(self, replicas: int) -> None:
        super().__init__(replicas)
        self.delivered_here: list[str] = []
        """This replica's entries that were delivered back to it, which does not prove that any other replica has them."""
        self._commands: dict[str, bytes] = {}

    def start(self, member: Member) -> None:
        self._place = member.place
        super().start(member)

    def add(self, name: str, amount: int) -> None:
        self._commands[name] = json.dumps([name, amount]).encode()
        super().add(name, amount)

    def told(self, event: Event) -> None:
        self._commands = {name: command for name, command in self._commands.items() if name not in self.acknowledged}
        if isinstance(event, Deliver) and (event.nodeid, event.pid) == self._place:
            self.delivered_here += [name for name, command in self._commands.items() if command in event.data]
        super().told(event)
