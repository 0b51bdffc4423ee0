"""Scenario commands for named cpg clients.

| command | effect |
|---|---|
| ``program 1 a`` | starts a client named ``a`` on node 1 |
| ``join a red`` | joins the group ``red`` |
| ``say a hello`` | sends a message to the client's group |
| ``say-safe a hello`` | sends a message with safe delivery |
| ``quit a`` | leaves the group |
| ``die a`` | kills the client |
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from coroipc.errors import CorosyncError
from corosyncsim.cluster import Cluster
from corosyncsim.record.journal import ClientJournal
from corosyncsim.services.member import Member
from devtools.simulator.scenarios.scenario import BadScenario, Command
from libcpg.messages import Address, ConfigurationChange, Deliver, Guarantee
from libcpg.session import Event, group_name

PROGRAM_VERBS: Final = frozenset({"join", "say", "say-safe", "quit", "die"})
"""Commands whose first argument is a client's name."""


def steps_of(clients: Iterable[ClientJournal]) -> Iterator[Command]:
    """Yield commands that replay the actions of group members, with short labels in place of their messages."""
    for client in clients:
        if client.group is None:
            continue
        name = f"p{client.number}"
        yield Command("program", (str(client.node_id), name), at=client.began_at)
        yield Command("join", (name, client.group.decode()), at=client.began_at)
        for count, sent in enumerate(client.sent, 1):
            yield Command("say-safe" if sent.safe else "say", (name, f"{name}.{count}"), at=sent.time)
        if client.left_at is not None:
            yield Command("quit", (name,), at=client.left_at)
        if client.ended_at is not None:
            yield Command("die", (name,), at=client.ended_at)


def without_orphans(steps: Iterable[Command]) -> Iterator[Command]:
    """Filter out the steps of clients that no earlier step starts."""
    started: set[str] = set()
    for step in steps:
        if step.verb == "program":
            started.add(step.words[1])
        if step.verb not in PROGRAM_VERBS or step.words[0] in started:
            yield step


class NamedPrograms:
    """The clients of a scenario, by name."""

    def __init__(self) -> None:
        self._members: dict[str, Member] = {}
        self._reported: dict[str, int] = {}
        self._lost: set[str] = set()
        self.verbs: dict[str, Callable[[Cluster, Command], list[str]]] = {
            "program": self._program,
            "join": self._join,
            "say": self._say,
            "say-safe": self._say,
            "quit": self._quit,
            "die": self._die,
        }

    def _program(self, cluster: Cluster, command: Command) -> list[str]:
        node_id, name = _words(command, "a node and a name")
        if name in self._members:
            raise BadScenario(f"{command}: program {name} already exists")
        try:
            self._members[name] = cluster.program(int(node_id))
        except (ValueError, KeyError) as error:
            raise BadScenario(f"{command}: no such node, or a cluster without services=yes") from error
        return []

    def _join(self, cluster: Cluster, command: Command) -> list[str]:
        name, group = _words(command, "a program and a group")
        try:
            group_name(group)
        except CorosyncError as error:
            raise BadScenario(f"{command}: {error}") from error
        self._called(command, name).join(group)
        return []

    def _say(self, cluster: Cluster, command: Command) -> list[str]:
        name, word = _words(command, "a program and a message")
        self._called(command, name).mcast(word.encode(), Guarantee.SAFE if command.verb == "say-safe" else Guarantee.AGREED)
        return []

    def _quit(self, cluster: Cluster, command: Command) -> list[str]:
        self._called(command, *_words(command, "a program", 1)).leave()
        return []

    def _die(self, cluster: Cluster, command: Command) -> list[str]:
        self._called(command, *_words(command, "a program", 1)).die()
        return []

    def _called(self, command: Command, name: str) -> Member:
        if name not in self._members:
            raise BadScenario(f"{command}: no program {name}; known programs: {', '.join(self._members) or 'none'}")
        return self._members[name]

    def new_events(self) -> Iterator[tuple[str, tuple[str, ...]]]:
        """Yield each client's name and the events that it has received since the last call."""
        for name, member in self._members.items():
            lines = list(self._lines(member.events[self._reported.get(name, 0) :]))
            self._reported[name] = len(member.events)
            if member.lost and name not in self._lost:
                self._lost.add(name)
                lines.append("loses its connection")
            if lines:
                yield name, tuple(lines)

    def _lines(self, events: Sequence[Event]) -> Iterator[str]:
        """Format the events that involve named clients, ignoring the randomly generated ones."""
        names = {member.place: name for name, member in self._members.items()}

        def named(addresses: Sequence[Address]) -> str:
            return " ".join(sorted(names[place] for place in ((a.nodeid, a.pid) for a in addresses) if place in names))

        received: list[str] = []
        for event in events:
            if isinstance(event, Deliver) and (event.nodeid, event.pid) in names:
                received.append(event.data.decode(errors="replace"))
            elif isinstance(event, ConfigurationChange) and (named(event.joined) or named(event.left)):
                if received:
                    yield f"hears {' '.join(received)}"
                    received = []
                changes = [
                    f", {what} {named(who)}" for what, who in (("joined", event.joined), ("left", event.left)) if named(who)
                ]
                yield f"group {named(event.members) or 'of nobody'}{''.join(changes)}"
        if received:
            yield f"hears {' '.join(received)}"


def _words(command: Command, wanted: str, count: int = 2) -> tuple[str, ...]:
    command.allow(())
    if len(command.words) != count:
        raise BadScenario(f"{command}: {command.verb} takes {wanted}")
    return command.words
