"""Reading the configuration again while the node runs."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from coroipc.errors import Status
from corosyncd.config.problems import Outcome
from corosyncd.daemon.runtime.transports import Transport, encryption, reconfigure
from corosyncd.executive.executive import Executive
from corosyncd.executive.reload import refusals
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.values import Value
from corosyncd.log.producer import Channel
from corosyncd.log.settings import from_keys
from corosyncd.totem.config import DEFAULTS, derive
from corosyncd.totem.ring import Ring
from corosyncd.transport.datagrams import BindError

if TYPE_CHECKING:
    from corosyncd.daemon.runtime.key_change import KeyChange

_TOTEM_SETTINGS: Final = frozenset((*DEFAULTS, "token_retransmit", "hold", "consensus"))
_FLAGS: Final = {"yes": 1, "no": 0}


def keys_in_force(outcome: Outcome, published: Mapping[str, int]) -> runtime_keys.Keys:
    """The keys that show the ring's parameters in force (``TotemConfig.published``)."""
    parameters = {**published, "block_unlisted_ips": outcome.settings["totem"]["block_unlisted_ips"]}
    return runtime_keys.totem_parameters(parameters)


def totem_settings(keys: Iterable[tuple[str, Value]]) -> dict[str, int]:
    """The arguments of ``totem.config.derive``, from the map. Raises ValueError for a value that is no number, yes or no."""
    settings = {}
    for key, value in keys:
        section, _, name = key.partition(".")
        if section != "totem" or name not in _TOTEM_SETTINGS:
            continue
        content = value.python()
        number = content if isinstance(content, int) else _FLAGS.get(str(content))
        if number is None or number < 0:
            raise ValueError(f"{key} is {content!r}, which is neither a number nor yes or no.")
        settings[name] = number
    return settings


@dataclass(slots=True)
class Reload:
    """Takes another configuration over whole or not at all."""

    outcome: Outcome
    """In force."""
    read: Callable[[], Coroutine[Any, Any, Outcome]]
    """Reads the file in a helper."""
    addresses: dict[int, str]
    """Of the present node list; the executive looks here, too."""
    ring: Ring
    transport: Transport
    executive: Executive
    key_change: KeyChange | None
    """With knet."""
    log: Channel
    _reading: asyncio.Lock = field(default_factory=asyncio.Lock)
    _tasks: set[asyncio.Task[None]] = field(default_factory=set)

    def start(self, answer: Callable[[int], None]) -> None:
        """Read the file again; ``answer`` gets a status of ``coroipc.errors.Status``."""
        task = asyncio.get_running_loop().create_task(self._reload(answer))
        self._tasks.add(task)
        task.add_done_callback(self._done)

    def apply_settings(self, keys: Sequence[tuple[str, Value]]) -> None:
        """Apply settings of this process after a reload or a program's change of a key.

        A program may set what makes no ring: then the parameters in force stay, and the log says so.
        """
        settings, complaints = from_keys(keys, self.outcome.settings["log_dir"], self.outcome.settings["state_dir"])
        self.log.apply(settings)
        for complaint in complaints:
            self.log.write("MAIN", "warning", complaint)
        try:
            parameters = derive(totem_settings(keys), self.outcome.settings["node_count"])
        except ValueError as error:
            self.log.write("CFG", "error", f"Configuration is not valid: {error} The parameters in force stay.")
            return
        self.ring.set_parameters(parameters)
        self.executive.flow_control.throttle_delay = parameters.token_retransmit / 4
        self.executive.keys.publish(keys_in_force(self.outcome, parameters.published))

    def _done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.result()

    async def _reload(self, answer: Callable[[int], None]) -> None:
        async with self._reading:  # one by one, or the older file could be taken over last
            if self.key_change is not None:
                self.key_change.reading_begins()
            outcome = await self.read()
            problems = self._take(outcome)
            if self.key_change is not None:
                self.key_change.file_read(None if problems else encryption(outcome))
            for problem in problems:
                self.log.write("CFG", "error", f"Unable to reload config file: {problem}")
            answer(Status.INVALID_PARAM if problems else Status.OK)

    def _take(self, outcome: Outcome) -> list[str]:
        """Take a configuration over; return what is against it."""
        if problems := refusals(outcome, self.addresses, self.ring.members, self.outcome.settings["transport"]):
            return problems
        try:
            reconfigure(self.transport, outcome)
            self._take_nodes(outcome.addresses)
        except BindError as error:
            return [str(error)]
        self.outcome = outcome
        self.executive.apply_configuration(outcome.keys, asyncio.get_running_loop().time())
        return []

    def _take_nodes(self, wanted: dict[int, str]) -> None:
        """Let nodes of another node list in, and those that it lacks out. Raises BindError.

        A member of the ring stays for one token timeout: the others need time to read their files, too.
        """
        loop = asyncio.get_running_loop()
        known = self.addresses
        members = {node: known[node] for node in self.ring.members if node in known and node not in wanted}

        def take(nodes: dict[int, str]) -> None:
            self.transport.set_members(nodes)
            self.ring.set_nodes(nodes, loop.time())

        take(wanted | members)
        if members:
            loop.call_later(self.ring.config.token, take, known)
        kind = "UDPU member" if self.outcome.settings["transport"] == "udpu" else "member"
        for node in wanted.keys() - known.keys():
            self.log.write("TOTEM", "notice", f"adding new {kind} {{{wanted[node]}}}")
        for node in known.keys() - wanted.keys():
            self.log.write("TOTEM", "notice", f"removing {kind} {{{known[node]}}}")
        known.clear()
        known.update(wanted)
