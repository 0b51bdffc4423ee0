"""The keys of votequorum(5): read, checked against each other, and turned into rules.

The order of the checks and their texts are part of the interface: operators know them from upstream daemons.

Source: votequorum(5), docs/protocol/services.md §4.6, docs/protocol/configuration.md §6.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Protocol
from zlib import crc32

from corosyncd.engines.engine import ConfigurationError
from corosyncd.engines.votequorum.votes import LARGEST_NUMBER, LARGEST_VOTE_SUM, Rules, TieBreaker
from corosyncd.icmap.rules import EXPECTED_VOTES_TRACKING_KEYS
from corosyncd.icmap.values import Value, integer_of, text_of

DEFAULT_WINDOW_MS = 10000
DEFAULT_DEVICE_TIMEOUT_MS = 10000
DEFAULT_DEVICE_SYNC_TIMEOUT_MS = 30000
ABSENT = -1
"""Stands for the votes of a device that has no such key."""
PREFIXES = ("quorum.", "nodelist.")
CANCEL_WAITING_KEY = "quorum.cancel_wait_for_all"
"""Below one of the prefixes, but an order to the running node, not configuration."""
_NODE_PREFIX = "nodelist.node."


class Keys(Protocol):
    """Where the configuration is read from: the engine's replica of the map."""

    def key(self, name: str) -> Value | None:
        """One key's value."""

    def keys(self, prefix: str = "") -> Iterator[tuple[str, Value]]:
        """All keys below a prefix, in byte order."""


@dataclass(frozen=True, slots=True)
class StaticKeys:
    """``Keys`` for judging a configuration outside the engine."""

    values: Mapping[str, Value]

    def key(self, name: str) -> Value | None:
        return self.values.get(name)

    def keys(self, prefix: str = "") -> Iterator[tuple[str, Value]]:
        return iter(sorted(item for item in self.values.items() if item[0].startswith(prefix)))


@dataclass(frozen=True, slots=True)
class Settings:
    """A configuration that passed its checks."""

    votes: int
    """Of the local node."""
    expected_votes: int
    rules: Rules
    initial_tie_breaker: TieBreaker
    """As configured at start: each later reading begins with it again, since odd and even vote sums come and go."""
    waiting_follows_two_node: bool
    """wait_for_all was never configured: it is on exactly while two_node is."""
    device_configured: bool
    device_usable: bool
    """Programs may register a quorum device and vote through it."""
    device_votes: int
    window_ms: int = DEFAULT_WINDOW_MS
    device_timeout_ms: int = DEFAULT_DEVICE_TIMEOUT_MS
    device_sync_timeout_ms: int = DEFAULT_DEVICE_SYNC_TIMEOUT_MS
    fingerprint: int = 0
    """Of the keys read: a restarted engine sees whether they have changed since."""


@dataclass(frozen=True, slots=True)
class Reading:
    """What a reading gives: the settings and what the operator is to be told (upstream priority word, text)."""

    settings: Settings
    notices: tuple[tuple[str, str], ...]


class Conflict(ConfigurationError):
    """The configuration contradicts itself; refuses a start, and leaves the data of a running node as they are."""


@dataclass(frozen=True, slots=True)
class _NodeList:
    """The votes in ``nodelist``."""

    count: int = 0
    total: int = 0
    own: int = 1


@dataclass(slots=True)
class _Reader:
    """One pass over the keys, in the order of section 4.6; ``previous`` is None at the node's start.

    At run time a conflict with the device does not refuse the configuration: the device is put out of use instead.
    """

    _keys: Keys
    _own_id: int
    _previous: Settings | None
    _device_registered: bool
    _device_usable: bool = True
    notices: list[tuple[str, str]] = field(default_factory=list)

    def read(self, tracking_barrier: int) -> Settings:
        """All checks; raises Conflict."""
        nodelist = self._nodelist()
        device_configured = text_of(self._keys.key("quorum.device.model")) != ""
        expected = self._number("quorum.expected_votes", 0)
        if not nodelist.count and not expected:
            raise Conflict("configuration error: nodelist or quorum.expected_votes must be configured!")
        rules, follows = self._rules(self._two_node(device_configured))
        initial = rules.tie_breaker
        rules = self._tie_breaker_allowed(rules, nodelist)
        device_votes, nodelist_expected = 0, nodelist.total
        if device_configured:
            device_votes, nodelist_expected = self._device_votes(rules, nodelist, expected)
        if rules.expected_votes_tracking:
            expected = self._tracked(tracking_barrier, nodelist_expected if nodelist.count else 0, expected)
        settings = Settings(
            votes=nodelist.own if nodelist.count else self._number("quorum.votes", 1),
            expected_votes=expected or nodelist_expected,
            rules=rules,
            initial_tie_breaker=initial,
            waiting_follows_two_node=follows,
            device_configured=device_configured,
            device_usable=self._device_usable,
            device_votes=device_votes,
            window_ms=self._window(),
            device_timeout_ms=self._number("quorum.device.timeout", DEFAULT_DEVICE_TIMEOUT_MS),
            device_sync_timeout_ms=self._number("quorum.device.sync_timeout", DEFAULT_DEVICE_SYNC_TIMEOUT_MS),
            fingerprint=fingerprint(self._keys),
        )
        self._check_sums(settings, nodelist)
        return settings

    # Reading ----------------------------------------------------------------------------------------------------------------

    def _number(self, name: str, default: int) -> int:
        number = integer_of(self._keys.key(name), default)
        # Clients may write any number here; what no vote or time can be counts as absent.
        return number if 0 <= number <= LARGEST_NUMBER else default

    def _flag(self, name: str) -> bool:
        return self._number(name, 0) != 0

    def _window(self) -> int:
        if self._previous is not None:
            return self._previous.window_ms
        return self._number("quorum.last_man_standing_window", DEFAULT_WINDOW_MS)

    def _nodelist(self) -> _NodeList:
        positions = {name[len(_NODE_PREFIX) :].partition(".")[0] for name, _ in self._keys.keys(_NODE_PREFIX)}
        total = 0
        own = 1
        for position in positions:
            votes = self._number(f"{_NODE_PREFIX}{position}.quorum_votes", 1)
            total += votes
            if self._number(f"{_NODE_PREFIX}{position}.nodeid", 0) == self._own_id:
                own = votes
        return _NodeList(len(positions), total, own)

    def _rules(self, two_node: bool) -> tuple[Rules, bool]:
        """The options; those that cannot change at run time come from the previous settings, where there are any."""
        if self._previous is None:
            rules, follows = self._rules_at_start(), self._keys.key("quorum.wait_for_all") is None
        else:
            rules, follows = self._previous.rules, self._previous.waiting_follows_two_node
            rules = replace(rules, tie_breaker=self._previous.initial_tie_breaker)
        if follows:
            rules = replace(rules, wait_for_all=two_node)
        if two_node and rules.tie_breaker is not TieBreaker.NONE:
            self._note("crit", "two_node and auto_tie_breaker are both specified but are not compatible: two_node is disabled")
            two_node = False
        return replace(rules, two_node=two_node), follows

    def _rules_at_start(self) -> Rules:
        tie_breaker, nodes = self._tie_breaker()
        return Rules(
            wait_for_all=self._flag("quorum.wait_for_all"),
            last_man_standing=self._flag("quorum.last_man_standing"),
            tie_breaker=tie_breaker,
            tie_breaker_nodes=nodes,
            allow_downscale=self._flag("quorum.allow_downscale"),
            expected_votes_tracking=any(map(self._flag, EXPECTED_VOTES_TRACKING_KEYS)),
        )

    def _tie_breaker(self) -> tuple[TieBreaker, tuple[int, ...]]:
        words = text_of(self._keys.key("quorum.auto_tie_breaker_node")).split()
        if not self._flag("quorum.auto_tie_breaker"):
            if words:
                self._note("warning", "auto_tie_breaker_node has no effect without auto_tie_breaker")
            return TieBreaker.NONE, ()
        if words in ([], ["lowest"]):
            return TieBreaker.LOWEST, ()
        if words == ["highest"]:
            return TieBreaker.HIGHEST, ()
        nodes = tuple(_leading_numbers(words))
        if not nodes:
            self._note(
                "crit", "auto_tie_breaker_node is neither lowest, highest nor a list of node ids: auto_tie_breaker is disabled"
            )
            return TieBreaker.NONE, ()
        return TieBreaker.LIST, nodes

    # Checks -----------------------------------------------------------------------------------------------------------------

    def _two_node(self, device_configured: bool) -> bool:
        two_node = self._flag("quorum.two_node")
        if not (two_node and device_configured):
            return two_node
        text = "configuration error: two_node and quorum device cannot be configured at the same time!"
        if self._previous is None:
            raise Conflict(text)
        if self._device_registered:
            self._note("crit", f"{text} The quorum device is registered: two_node is disabled")
            return False
        self._note("crit", f"{text} The quorum device is not registered: its operation is disabled")
        self._device_usable = False
        return True

    def _tie_breaker_allowed(self, rules: Rules, nodelist: _NodeList) -> Rules:
        """An isolated majority of an odd cluster and the tie breaker's half could both be quorate, unless all must meet first."""
        if rules.tie_breaker is TieBreaker.NONE or nodelist.total % 2 == 0 or rules.wait_for_all:
            return rules
        if rules.last_man_standing:
            raise Conflict("configuration error: auto_tie_breaker & last_man_standing not available in odd sized cluster")
        self._note("warning", "auto_tie_breaker needs wait_for_all in an odd sized cluster: auto_tie_breaker is disabled")
        return replace(rules, tie_breaker=TieBreaker.NONE)

    def _device_votes(self, rules: Rules, nodelist: _NodeList, expected: int) -> tuple[int, int]:
        """The device's votes, and what the nodelist makes of expected_votes."""
        votes = self._number("quorum.device.votes", ABSENT)
        for option in ("last_man_standing", "auto_tie_breaker", "allow_downscale"):
            on = rules.tie_breaker is not TieBreaker.NONE if option == "auto_tie_breaker" else getattr(rules, option)
            if on:
                self._refuse_device(f"configuration error: quorum.device is not compatible with {option}")
        if votes == ABSENT and expected:
            self._refuse_device("configuration error: quorum.device.votes must be specified when quorum.expected_votes is set")
        elif votes == ABSENT and nodelist.count != nodelist.total:
            self._refuse_device("configuration error: quorum.device.votes must be specified when not all nodes votes 1")
        elif votes == ABSENT:
            return nodelist.total - 1, 2 * nodelist.total - 1
        elif expected and expected - votes < 2:
            self._refuse_device("configuration error: quorum.device.votes is too high or expected_votes is too low")
        if votes == ABSENT:
            # Out of use, and nobody can say what it would vote; the others may still count what it did.
            return self._previous.device_votes if self._previous is not None else 0, nodelist.total
        return votes, nodelist.total

    def _tracked(self, barrier: int, nodelist_expected: int, expected: int) -> int:
        """The expected votes with expected_votes_tracking; 0 leaves them to the nodelist.

        As on upstream nodes they replace what is configured. What an earlier life has stored (which upstream nodes fail to do) is
        a minimum: nodes may have been added since.
        """
        if not nodelist_expected:
            return max(barrier, expected)
        return max(barrier, nodelist_expected) if self._previous is None else barrier

    def _refuse_device(self, text: str) -> None:
        if self._previous is None:
            raise Conflict(text)
        self._note("crit", f"{text}: the quorum device's operation is disabled")
        self._device_usable = False

    def _check_sums(self, settings: Settings, nodelist: _NodeList) -> None:
        tracked = " (the highest ever seen, from the file ev_tracking)" if settings.rules.expected_votes_tracking else ""
        sums = {
            f"quorum.expected_votes{tracked}": settings.expected_votes,
            "the sum of votes": max(nodelist.total, settings.votes) + settings.device_votes,
        }
        for name, value in sums.items():
            if value > LARGEST_VOTE_SUM:
                raise Conflict(f"configuration error: {name} is {value}: {too_many_votes()}")

    def _note(self, level: str, text: str) -> None:
        self.notices.append((level, text))


def too_many_votes() -> str:
    """Why a sum of votes is refused that upstream would accept and then wrap."""
    return f"more than {LARGEST_VOTE_SUM} votes need a quorum that does not fit the 8 bits in which upstream nodes store it"


def _leading_numbers(words: list[str]) -> Iterator[int]:
    for word in words:
        if not (word.isascii() and word.isdigit()):
            return
        yield int(word)


def fingerprint(keys: Keys) -> int:
    """A check sum over everything that a reading looks at."""
    check_sum = 0
    for prefix in PREFIXES:
        for name, value in keys.keys(prefix):
            if name != CANCEL_WAITING_KEY:
                check_sum = crc32(value.data, crc32(f"{name}={value.type}:".encode(), check_sum))
    return check_sum


def read(
    keys: Keys, own_id: int, tracking_barrier: int, previous: Settings | None = None, *, device_registered: bool = False
) -> Reading:
    """Read the configuration; ``previous`` is given at run time. Raises Conflict with upstream's text."""
    reader = _Reader(keys, own_id, previous, device_registered)
    return Reading(reader.read(tracking_barrier), tuple(reader.notices))


def conflict(values: Mapping[str, Value], own_id: int) -> str:
    """Return why a reload to these keys must be refused, or "": whatever would prevent a start, with one exception.

    A running node settles two_node against a quorum device as upstream does. Refusing would leave a mixed ring with two rules.
    """
    if text_of(values.get("quorum.device.model")):
        values = {name: value for name, value in values.items() if name != "quorum.two_node"}
    try:
        if "quorum.provider" in values:
            read(StaticKeys(values), own_id, 0)
    except Conflict as error:
        return str(error)
    return ""


def listed_nodes(keys: Keys) -> set[int]:
    """Return the node ids in the nodelist."""
    return {integer_of(value, 0) for name, value in keys.keys(_NODE_PREFIX) if name.endswith(".nodeid")}
