"""Reads and validates the settings of votequorum(5).

The order of the checks and their messages follow Corosync, because operators know them from there.

Source: votequorum(5), docs/protocol/services.md §4.6, docs/protocol/configuration.md §6.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Protocol
from zlib import crc32

from corosyncd.config.defaults import default_number, default_text
from corosyncd.engines.engine import ConfigurationError
from corosyncd.engines.votequorum.votes import LARGEST_NUMBER, LARGEST_VOTE_SUM, Rules, TieBreaker
from corosyncd.icmap.rules import EXPECTED_VOTES_TRACKING_KEYS
from corosyncd.icmap.values import Value, integer_of, text_of

ABSENT = -1
"""The device's votes if ``quorum.device.votes`` is not set."""
PREFIXES = ("quorum.", "nodelist.")
CANCEL_WAITING_KEY = "quorum.cancel_wait_for_all"
"""Although it is under ``quorum.``, this key is a command to the running node rather than a setting."""
_NODE_PREFIX = "nodelist.node."


class Keys(Protocol):
    """Read access to the configuration keys, normally the engine's replica of the map."""

    def key(self, name: str) -> Value | None:
        """Return a key's value, or None."""

    def keys(self, prefix: str = "") -> Iterator[tuple[str, Value]]:
        """Yield the keys that start with ``prefix`` and their values, in byte order."""


@dataclass(frozen=True, slots=True)
class StaticKeys:
    """An implementation of ``Keys`` for validating a configuration outside the engine."""

    values: Mapping[str, Value]

    def key(self, name: str) -> Value | None:
        return self.values.get(name)

    def keys(self, prefix: str = "") -> Iterator[tuple[str, Value]]:
        return iter(sorted(item for item in self.values.items() if item[0].startswith(prefix)))


@dataclass(frozen=True, slots=True)
class Settings:
    """A validated votequorum configuration."""

    votes: int
    """The local node's votes."""
    expected_votes: int
    rules: Rules
    initial_tie_breaker: TieBreaker
    """The tie breaker as configured at startup.

    Each reload starts from this value, since an odd vote total disables the tie breaker only temporarily.
    """
    waiting_follows_two_node: bool
    """Whether wait_for_all is unset, and therefore follows two_node."""
    device_configured: bool
    device_usable: bool
    """Whether clients may register a quorum device and cast its vote."""
    device_votes: int
    window_ms: int = default_number("quorum.last_man_standing_window")
    device_timeout_ms: int = default_number("quorum.device.timeout")
    device_sync_timeout_ms: int = default_number("quorum.device.sync_timeout")
    fingerprint: int = 0
    """A checksum of the keys, from which a restarted engine detects changes that it missed."""


@dataclass(frozen=True, slots=True)
class Reading:
    """The result of reading the configuration: the settings, and the (priority, text) of each message to log."""

    settings: Settings
    notices: tuple[tuple[str, str], ...]


class Conflict(ConfigurationError):
    """The configuration is inconsistent. This prevents startup; a running node keeps its previous settings."""


@dataclass(frozen=True, slots=True)
class _NodeList:
    """The nodelist's node count, its total votes, and the local node's votes."""

    count: int = 0
    total: int = 0
    own: int = 1


@dataclass(slots=True)
class _Reader:
    """One pass over the keys, in the order of docs/protocol/services.md §4.6. ``_previous`` is None at startup.

    At run time, a conflict that involves the quorum device disables the device instead of rejecting the configuration.
    """

    _keys: Keys
    _own_id: int
    _previous: Settings | None
    _device_registered: bool
    _device_usable: bool = True
    notices: list[tuple[str, str]] = field(default_factory=list)

    def read(self, tracking_barrier: int) -> Settings:
        """Read and validate all settings. Raises Conflict."""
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
            device_timeout_ms=self._setting("quorum.device.timeout"),
            device_sync_timeout_ms=self._setting("quorum.device.sync_timeout"),
            fingerprint=fingerprint(self._keys),
        )
        self._check_sums(settings, nodelist)
        return settings

    # Reading the settings ---------------------------------------------------------------------------------------------------

    def _number(self, name: str, default: int) -> int:
        number = integer_of(self._keys.key(name), default)
        # Clients can store any number. Treat values outside the u32 range as unset.
        return number if 0 <= number <= LARGEST_NUMBER else default

    def _setting(self, name: str) -> int:
        return self._number(name, default_number(name))

    def _flag(self, name: str) -> bool:
        return self._setting(name) != 0

    def _window(self) -> int:
        if self._previous is not None:
            return self._previous.window_ms
        return self._setting("quorum.last_man_standing_window")

    def _nodelist(self) -> _NodeList:
        positions = {name[len(_NODE_PREFIX) :].partition(".")[0] for name, _ in self._keys.keys(_NODE_PREFIX)}
        total = 0
        own = 1
        for position in positions:
            votes = self._setting(f"{_NODE_PREFIX}{position}.quorum_votes")
            total += votes
            if self._number(f"{_NODE_PREFIX}{position}.nodeid", 0) == self._own_id:
                own = votes
        return _NodeList(len(positions), total, own)

    def _rules(self, two_node: bool) -> tuple[Rules, bool]:
        """Return the rules, and whether wait_for_all follows two_node. Options that are fixed at startup keep their values."""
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
            wait_for_all=self._number("quorum.wait_for_all", 0) != 0,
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
        words = words or [default_text("quorum.auto_tie_breaker_node")]
        if words == ["lowest"]:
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

    # Consistency checks -----------------------------------------------------------------------------------------------------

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
        """Disable the tie breaker if the vote total is odd, unless wait_for_all is on.

        Otherwise the majority and the minority that holds the tie breaker could both be quorate. With last_man_standing, raise
        Conflict instead.
        """
        if rules.tie_breaker is TieBreaker.NONE or nodelist.total % 2 == 0 or rules.wait_for_all:
            return rules
        if rules.last_man_standing:
            raise Conflict("configuration error: auto_tie_breaker & last_man_standing not available in odd sized cluster")
        self._note("warning", "auto_tie_breaker needs wait_for_all in an odd sized cluster: auto_tie_breaker is disabled")
        return replace(rules, tie_breaker=TieBreaker.NONE)

    def _device_votes(self, rules: Rules, nodelist: _NodeList, expected: int) -> tuple[int, int]:
        """Return the device's votes, and the expected votes derived from the nodelist."""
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
            # The device is disabled and its votes are unknown. Keep the previous value, which other nodes may still count.
            return self._previous.device_votes if self._previous is not None else 0, nodelist.total
        return votes, nodelist.total

    def _tracked(self, barrier: int, nodelist_expected: int, expected: int) -> int:
        """Return the expected votes under expected_votes_tracking, or 0 to derive them from the nodelist.

        As in Corosync, the result overrides the configured value. The value stored by an earlier run (which Corosync fails to
        store) is only a minimum, since nodes may have been added in the meantime.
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
    """Return the error message for a vote total whose quorum overflows in Corosync, which accepts it nonetheless."""
    return f"more than {LARGEST_VOTE_SUM} votes need a quorum that does not fit the 8 bits in which upstream nodes store it"


def _leading_numbers(words: list[str]) -> Iterator[int]:
    for word in words:
        if not (word.isascii() and word.isdigit()):
            return
        yield int(word)


def fingerprint(keys: Keys) -> int:
    """Return a checksum of all keys that affect the settings."""
    check_sum = 0
    for prefix in PREFIXES:
        for name, value in keys.keys(prefix):
            if name != CANCEL_WAITING_KEY:
                check_sum = crc32(value.data, crc32(f"{name}={value.type}:".encode(), check_sum))
    return check_sum


def read(
    keys: Keys, own_id: int, tracking_barrier: int, previous: Settings | None = None, *, device_registered: bool = False
) -> Reading:
    """Read the configuration. Pass ``previous`` on a running node. Raises Conflict with Corosync's message."""
    reader = _Reader(keys, own_id, previous, device_registered)
    return Reading(reader.read(tracking_barrier), tuple(reader.notices))


def conflict(values: Mapping[str, Value], own_id: int) -> str:
    """Return why a reload to these keys must be rejected, or "" if it is acceptable.

    Anything that would prevent startup is rejected, except two_node combined with a quorum device. A running node resolves that
    conflict as Corosync does, since otherwise the nodes of a mixed ring would apply different rules.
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
