"""The text format of scenarios, modelled on the datadriven tests of etcd's raft library.

A file consists of blocks separated by blank lines. A block has comment lines (``#``), command lines and, after ``----``, the
expected output. A command is a verb followed by words and ``option=value`` pairs. A prefix such as ``@800ms`` first advances the
clock to that time. Times need a unit, ``ms`` or ``s``.

Every fault kind in ``corosyncsim.plan.faults`` is a verb, with hyphens for spaces. It takes the affected nodes, a duration
``for=`` (default: until ``heal``) and options specific to the kind. ``scenario_runner`` defines the other
verbs. ``every=`` repeats a fault until ``heal``. For example:

| command | fault |
|---|---|
| ``loss 3 percent=40`` | node 3's port loses 40 % in each direction |
| ``loss 3 peers=1 direction=inbound percent=40 burst=100ms`` | the path from node 1 to node 3 loses 40 %, in bursts |
| ``isolate 3 for=4.8s every=6s`` | its port flaps |
| ``isolate 3 carrier=no`` | its port loses the carrier, which empties its ARP cache in a cluster with ``arp=yes`` |
| ``delay 3 4 by=40ms`` | the route to the site of nodes 3 and 4 grows longer |
| ``rate-limit 3 direction=inbound per_second=50`` | a firewall lets 50 datagrams per second reach node 3 |
| ``size-limit 3 direction=outbound bytes=500`` | its larger datagrams are lost |
| ``slow 3 each=10ms`` | its daemon needs 10 ms for each datagram |
| ``half-heard 3 direction=inbound peers=4 after=3s`` | it hears nobody, and after 3 s only node 4 |
| ``multicast-outage`` | the switch forwards no multicast; needs ``multicast=yes`` |

A scenario states its claim in a comment, starts with ``cluster`` and its options, and ends with ``check``, which clears all
faults, waits for convergence and checks every property. To record the expected output of those in ``tests/simulation/scenarios``,
run ``REWRITE=1 pytest tests/simulation/test_scenarios.py``, and review it.
"""

from __future__ import annotations

import math
import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from enum import Enum
from typing import Any, Final

from corosyncd.config.ring_parameters import CONSENSUS_FACTOR, EXTENSIONS
from corosyncsim.injection.link_faults import PER_LINK_KINDS
from corosyncsim.model.knet import LINKS_LIMIT
from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import IDLE, TYPE_NAMES, Fault, Load, Plan
from corosyncsim.plan.options import KnetOptions, Options
from corosyncsim.services import service_faults

SEPARATOR: Final = "----"
KIND_OF_VERB: Final[Mapping[str, str]] = {
    kind.replace(" ", "-"): kind
    for kind in (
        *faults.KINDS,
        *faults.PATH_KINDS,
        faults.KNET_CYCLES,
        faults.DEVICE_CUT,
        *service_faults.KINDS,
        service_faults.ROTATE_KEY,
        service_faults.STREAM,
    )
}
_NUMBERS: Final = {
    faults.CRASH_IN_STEP: "outputs",
    faults.SLOW: "tenths",
    faults.BLACK_HOLE: "bytes",
    faults.MUTE: "frames",
    faults.REJECT: "on_the_way",
    faults.LOSS: "percent",
    faults.RATE_LIMIT: "per_second",
}
"""The option that sets ``Fault.number``, by fault kind."""
_SECONDS: Final = {faults.LOSS: "burst", faults.DELAY: "by", faults.SLOW: "each", faults.HALF_HEARD: "after"}
"""The option that sets ``Fault.seconds``."""
_DIRECTED: Final = (*faults.PATH_KINDS, faults.BLACK_HOLE)
"""The kinds that take ``peers`` and ``direction``."""
_TIMES: Final = frozenset(
    {"delay", "distance", "pause", "period", "wake_delay", "start_delay", "restart_delay", "last_man_standing", "device_timeout"}
)
_TIMEOUTS: Final = ("token", "join", "consensus", "merge")
_COUNTS: Final = (
    *("fail_recv_const", "window_size", "max_messages", "seqno_unchanged_const", "token_retransmits_before_loss_const"),
    *("extensions", *EXTENSIONS, "knet_fast_ping", "quarantine_hold"),
)
"""Additional keys of the totem section that the ``cluster`` command accepts."""
_FIXED_CONDITIONS: Final = frozenset(("rate", "queue", "backpressure", "far", "distance", "arp"))
"""The conditions that a storm cannot change."""
_USUAL: Final = {"token": 1.0, "join": 0.05, "merge": 0.2}
_SHORTEST_CYCLE: Final = 0.001
"""The shortest ``every`` and ``burst``, in seconds. Each cycle costs the simulator a step."""
LARGEST_NUMBER: Final = 2**32 - 1


class BadScenario(ValueError):
    """An invalid scenario. The message gives the line, the problem and the valid alternatives."""


class _BadValue(ValueError):
    """An invalid value, with a message that tells the user what is valid."""


@dataclass(frozen=True, slots=True)
class Command:
    """One command line. ``at`` is its scheduled time in seconds, if it has one."""

    verb: str
    words: tuple[str, ...] = ()
    options: Mapping[str, str] = field(default_factory=dict)
    at: float | None = None

    def __str__(self) -> str:
        options = [f"{name}={shlex.quote(value)}" for name, value in self.options.items()]
        moment = [] if self.at is None else [f"@{duration(self.at)}"]
        return " ".join([*moment, self.verb, *map(shlex.quote, self.words), *options])

    def nodes(self) -> tuple[int, ...]:
        """Parse the words as node ids. Raises BadScenario."""
        try:
            return tuple(int(word) for word in self.words)
        except ValueError as error:
            raise BadScenario(f"{self}: the arguments of {self.verb} must be node ids") from error

    def option(self, name: str, read: Callable[[str], Any], usual: Any) -> Any:
        """Parse an option with ``read``, or return the default if it is absent. Raises BadScenario."""
        if name not in self.options:
            return usual
        try:
            return read(self.options[name])
        except ValueError as error:
            hint = f"; {error}" if isinstance(error, _BadValue) else ""
            raise BadScenario(f"{self}: {name} cannot be {self.options[name]!r}{hint}") from error

    def allow(self, allowed: Iterable[str]) -> None:
        """Raise BadScenario if the command has an option that is not in ``allowed``."""
        known = sorted(allowed)
        for name in self.options:
            if name not in known:
                raise BadScenario(f"{self}: no option {name}; {self.verb} takes {', '.join(known) or 'none'}")


def command(line: str) -> Command:
    """Parse one command line. Raises BadScenario."""
    try:
        words = shlex.split(line)
    except ValueError as error:
        raise BadScenario(f"{line}: {error}") from error
    at = None
    if words and words[0].startswith("@"):
        try:
            at = finite_seconds(words.pop(0)[1:])
        except ValueError as error:
            raise BadScenario(f"{line}: {error}") from error
    if not words:
        raise BadScenario(f"{line}: no command")
    verb, *rest = words
    options = dict(word.split("=", 1) for word in rest if "=" in word)
    return Command(verb, tuple(word for word in rest if "=" not in word), options, at)


def seconds(text: str) -> float:
    """Convert a time such as ``800ms`` or ``0.8s`` to seconds. Raises ValueError."""
    if not text.endswith("s"):
        raise _BadValue(f"a time needs a unit, as in {text}ms or {text}s")
    time = float(text[:-2]) / 1000 if text.endswith("ms") else float(text[:-1])
    if not time >= 0:
        raise _BadValue("expected a time that is not negative")
    return time


def duration(time: float) -> str:
    """Format a time in seconds so that ``seconds`` parses it back exactly."""
    milliseconds = round(time * 1000)
    if milliseconds / 1000 == time and milliseconds < 10_000:
        return f"{milliseconds}ms"
    return f"{time!r}s"


def _yes(text: str) -> bool:
    if text not in ("yes", "no"):
        raise _BadValue("expected yes or no")
    return text == "yes"


def _numbers(text: str) -> tuple[int, ...]:
    return tuple(_count(word) for word in text.split(","))


def _count(text: str) -> int:
    return _up_to(LARGEST_NUMBER, text)


def _amount(text: str) -> float:
    if not 0 <= (amount := float(text)) < math.inf:
        raise _BadValue("expected a finite number that is not negative")
    return amount


def finite_seconds(text: str) -> float:
    """Convert a time like ``seconds``, but refuse an endless one."""
    if (length := seconds(text)) == math.inf:
        raise _BadValue("expected a finite time")
    return length


def _up_to(most: int, text: str) -> int:
    if not text.isdecimal() or int(text) > most:
        raise _BadValue(f"expected a whole number from 0 to {most}")
    return int(text)


def _direction(text: str) -> str:
    if text not in faults.DIRECTIONS:
        raise _BadValue("expected both, inbound or outbound")
    return text


_READERS: Final[Mapping[type, Callable[[str], Any]]] = {bool: _yes, tuple: _numbers, int: _count, float: _amount}
_NUMBER_READERS: Final[Mapping[str, Callable[[str], int]]] = {
    faults.MUTE: TYPE_NAMES.index,
    faults.LOSS: lambda text: _up_to(100, text),
    faults.RATE_LIMIT: lambda text: _up_to(10**9, text),
}


# Each dataclass field is an option, which is written only if it differs from the default.


def _options_of(values: Any, usual: Any) -> dict[str, str]:
    options = {}
    for each in fields(values):
        value = getattr(values, each.name)
        if value != getattr(usual, each.name):
            options[each.name] = _text(each.name, value)
    return options


def _text(name: str, value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, Enum):
        return str(value.value)
    if isinstance(value, tuple):
        return ",".join(map(str, value))
    return duration(value) if name in _TIMES else str(value)


def _values(given: Command, usual: Any) -> Any:
    """Return a copy of a dataclass with the command's options applied."""
    values = {}
    for each in fields(usual):
        value = getattr(usual, each.name)
        read = finite_seconds if each.name in _TIMES else _READERS.get(type(value), type(value))
        values[each.name] = given.option(each.name, read, value)
    try:
        return type(usual)(**values)
    except ValueError as error:
        raise BadScenario(f"{given}: {error}") from error


def _names(layout: Any) -> list[str]:
    return [each.name for each in fields(layout)]


# Conversions between commands and the simulator's types.


def cluster_of(plan: Plan, defect: tuple[str, int] | None = None) -> Command:
    """Return the ``cluster`` command for a plan. Its load and faults need separate commands."""
    timeouts = {
        name: duration(value / 1000) if name in _TIMEOUTS else str(value)
        for name, value in plan.timeouts.items()
        if name != "token_coefficient"
    }
    options = {"nodes": ",".join(map(str, plan.node_ids)), "seed": str(plan.seed), **timeouts}
    options |= _options_of(plan.conditions, Conditions())
    if not plan.barrier:
        options["barrier"] = "no"
    if plan.aged:
        options["aged"] = "yes"
    if plan.multicast:
        options["multicast"] = "yes"
    if plan.knet:
        options |= {"links": str(plan.knet.links), **_options_of(plan.knet, KnetOptions())}
    if plan.services:
        options |= {"services": "yes", **_options_of(plan.services, Options())}
    if defect:
        options |= {"defect": defect[0], "struck": str(defect[1])}
    return Command("cluster", (), options)


def plan_of(given: Command) -> tuple[Plan, tuple[str, int] | None]:
    """Parse a ``cluster`` command into a plan without load or faults, and an optional defect. Raises BadScenario."""
    services = given.option("services", _yes, False)
    optional = [*(_names(Options) if services else []), *(_names(KnetOptions) if "links" in given.options else ["links"])]
    optional += [] if "links" in given.options else ["multicast"]
    given.allow(
        ["nodes", "seed", "aged", "barrier", "services", "defect", "struck", *_TIMEOUTS, *_COUNTS, *_names(Conditions), *optional]
    )
    node_ids = given.option("nodes", _numbers, (1, 2, 3))
    timeouts = {"token_coefficient": 1}
    for name in _TIMEOUTS:
        usual = _USUAL.get(name) or CONSENSUS_FACTOR * timeouts["token"] / 1000
        timeouts[name] = round(1000 * given.option(name, finite_seconds, usual))
    timeouts |= {name: given.option(name, _count, 0) for name in _COUNTS if name in given.options}
    if len(set(node_ids)) < len(node_ids) or 0 in node_ids or timeouts["token"] <= 0:
        raise BadScenario(f"{given}: expected different node ids above 0, and a token timeout above 0")
    defect = None
    if "defect" in given.options:
        defect = given.options["defect"], given.option("struck", int, node_ids[0])
    barrier = given.option("barrier", _yes, True)
    seed = given.option("seed", int, 1)
    options = _values(given, Options()) if services else None
    if options is not None:
        _check_quorum(given, options, node_ids)
    plan = Plan(seed, node_ids, timeouts, _values(given, Conditions()), IDLE, barrier, (), 0.0, options)
    if not set(plan.conditions.far) <= set(node_ids):
        raise BadScenario(f"{given}: far must list nodes of the cluster")
    aged, multicast = given.option("aged", _yes, False), given.option("multicast", _yes, False)
    return replace(plan, knet=_knet(given), aged=aged, multicast=multicast), defect


def _check_quorum(given: Command, options: Options, node_ids: tuple[int, ...]) -> None:
    if options.votes and len(options.votes) != len(node_ids):
        raise BadScenario(f"{given}: votes needs one number for each node")
    if options.tie_breaker.isdecimal() and int(options.tie_breaker) not in node_ids:
        raise BadScenario(f"{given}: tie_breaker is not a node of the cluster")
    if options.two_node and len(node_ids) != 2:
        raise BadScenario(f"{given}: two_node needs exactly two nodes")


def _knet(given: Command) -> KnetOptions | None:
    if "links" not in given.options:
        return None
    knet: KnetOptions = _values(given, KnetOptions())
    if not 1 <= knet.links <= LINKS_LIMIT or not 0 <= knet.preferred < knet.links:
        raise BadScenario(f"{given}: links must be 1 to {LINKS_LIMIT}, and preferred must be 0 to links - 1")
    return knet


def load(given: Command) -> Load:
    """Parse a ``load`` command. Raises BadScenario."""
    given.allow(_names(Load))
    made: Load = _values(given, IDLE)
    return made


def fault_command(fault: Fault, usual: Conditions) -> Command:
    """Return the command that injects a fault, omitting network conditions that equal the plan's."""
    options = {} if math.isinf(fault.duration) else {"for": duration(fault.duration)}
    if fault.every:
        options["every"] = duration(fault.every)
    if fault.peers:
        options["peers"] = ",".join(map(str, fault.peers))
    if fault.direction != faults.BOTH:
        options["direction"] = fault.direction
    if fault.kind in _NUMBERS and not (fault.kind == faults.SLOW and fault.seconds):
        options[_NUMBERS[fault.kind]] = TYPE_NAMES[fault.number] if fault.kind == faults.MUTE else str(fault.number)
    if fault.kind == faults.ISOLATE and fault.number == faults.NO_CARRIER:
        options["carrier"] = "no"
    if fault.seconds:
        options[_SECONDS[fault.kind]] = duration(fault.seconds)
    if fault.kind in service_faults.KINDS:
        words, engine = divmod(fault.number, len(service_faults.NAMES))
        options |= {"engine": service_faults.NAMES[engine], "words": str(words)}
    if fault.link is not None:
        options["link"] = str(fault.link)
    if fault.conditions:
        options |= _options_of(fault.conditions, usual)
    nodes = () if fault.conditions else fault.nodes
    return Command(fault.kind.replace(" ", "-"), tuple(map(str, nodes)), options, fault.time)


def fault_of(given: Command, time: float, plan: Plan) -> Fault:
    """Parse a fault command into a fault that starts at ``time``. Raises BadScenario."""
    kind = KIND_OF_VERB[given.verb]
    nodes = given.nodes() or plan.node_ids
    peers = given.option("peers", _numbers, ())
    _check_nodes(given, nodes, peers, plan)
    lasting, every = _times(given)
    if kind == faults.MULTICAST_OUTAGE and not plan.multicast:
        raise BadScenario(f"{given}: this needs a cluster with multicast=yes")
    if kind == service_faults.ROTATE_KEY and not (plan.services and plan.knet and plan.knet.encrypted):
        raise BadScenario(f"{given}: key rotation needs a cluster with services=yes, links and encrypted=yes")
    if kind == faults.DEVICE_CUT and not (plan.services and plan.services.device):
        raise BadScenario(f"{given}: this needs a cluster with services=yes and device=ffsplit or device=lms")
    if kind == service_faults.STREAM and not plan.services:
        raise BadScenario(f"{given}: this needs a cluster with services=yes")
    if kind in service_faults.KINDS:
        given.allow(["for", "every", "engine", "words"])
        if plan.services is None:
            raise BadScenario(f"{given}: this needs a cluster with services=yes")
        number = given.option("engine", service_faults.NAMES.index, 0) + len(service_faults.NAMES) * given.option(
            "words", _count, 0
        )
        return Fault(time, kind, lasting, nodes, number, every=every)
    number_name, seconds_name = _NUMBERS.get(kind), _SECONDS.get(kind)
    links = plan.knet.links if plan.knet and kind in PER_LINK_KINDS else 0
    allowed = ["for", "every", *(["link"] if links else []), *filter(None, (number_name, seconds_name))]
    allowed += ["peers", "direction"] if kind in _DIRECTED else []
    allowed += ["carrier"] if kind == faults.ISOLATE else []
    given.allow([*allowed, *({*_names(Conditions)} - _FIXED_CONDITIONS if kind == faults.STORM else [])])
    if needed := _missing_option(given, kind):
        raise BadScenario(f"{given}: {given.verb} needs {needed}=")
    number = given.option(number_name, _NUMBER_READERS.get(kind, _count), 0) if number_name else 0
    if not given.option("carrier", _yes, True):
        number = faults.NO_CARRIER
    length = given.option(seconds_name, finite_seconds, 0.0) if seconds_name else 0.0
    direction = given.option("direction", _direction, faults.BOTH)
    conditions = _values(given, plan.conditions) if kind == faults.STORM else None
    link = given.option("link", int, None)
    if link is not None and not 0 <= link < links:
        raise BadScenario(f"{given}: no link {link}; this cluster has 0 to {links - 1}")
    return Fault(time, kind, lasting, nodes, number, conditions, link, peers, direction, length, every)


def _check_nodes(given: Command, nodes: tuple[int, ...], peers: tuple[int, ...], plan: Plan) -> None:
    kind = KIND_OF_VERB[given.verb]
    if stranger := {*nodes, *peers} - set(plan.node_ids):
        raise BadScenario(f"{given}: no node {min(stranger)} in the cluster of {list(plan.node_ids)}")
    if not set(nodes).isdisjoint(peers):
        raise BadScenario(f"{given}: peers must be other nodes than those that the fault strikes")
    if kind in faults.PATH_KINDS and len({*nodes, *peers}) < len(nodes) + len(peers):
        raise BadScenario(f"{given}: a node is listed twice")
    if kind in (faults.ONE_WAY, faults.NOT_TRANSITIVE, faults.REJECT) and len(set(nodes[:2])) < 2:
        raise BadScenario(f"{given}: {given.verb} needs two different nodes")
    if kind == faults.BLACK_HOLE and len(nodes) > 1 and (peers or "direction" in given.options):
        raise BadScenario(f"{given}: peers= and direction= need a single node")


def _times(given: Command) -> tuple[float, float]:
    """Return how long a fault lasts, and the interval at which it recurs, or 0."""
    lasting, every = given.option("for", seconds, math.inf), given.option("every", seconds, 0.0)
    if "every" in given.options and not 0 < lasting < every:
        raise BadScenario(f"{given}: every= must be longer than for=")
    for name in ("every", "burst"):
        if 0 < given.option(name, seconds, 0.0) < _SHORTEST_CYCLE:
            raise BadScenario(f"{given}: {name}= must be at least {duration(_SHORTEST_CYCLE)}")
    return lasting, every


def _missing_option(given: Command, kind: str) -> str:
    """Return the option without which a fault would have no size, unless the command has it."""
    optional = kind == faults.REJECT or (kind == faults.SLOW and "each" in given.options)
    needed = "" if optional else {faults.DELAY: "by", **_NUMBERS}.get(kind, "")
    return "" if needed in given.options else needed


@dataclass(slots=True)
class Block:
    """One block of a scenario: its comments and commands, and their expected output."""

    lines: list[str]
    expected: list[str]

    def commands(self) -> list[Command]:
        """Parse the block's commands. Raises BadScenario."""
        return [command(line) for line in self.lines if not line.startswith("#")]

    def __str__(self) -> str:
        if not self.commands():
            return "\n".join(self.lines)
        return "\n".join([*self.lines, SEPARATOR, *self.expected])


def blocks(text: str) -> list[Block]:
    """Split a scenario into blocks at blank lines."""
    found: list[Block] = []
    for part in text.strip().split("\n\n"):
        lines = part.strip("\n").splitlines()
        at = lines.index(SEPARATOR) if SEPARATOR in lines else len(lines)
        found.append(Block(lines[:at], lines[at + 1 :]))
    return found


def text_of(parts: Sequence[Block]) -> str:
    """Join blocks into the text of a scenario."""
    return "\n\n".join(map(str, parts)) + "\n"
