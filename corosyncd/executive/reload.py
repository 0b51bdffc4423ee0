"""Reading the configuration again: who waits for it, and what it changes in the map. It is taken over whole or not at all.

Source: docs/protocol/configuration.md §15, steps 4, 5 and 8; upstream's partial application after an error is not copied.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from corosyncd.config.problems import Outcome
from corosyncd.executive.actions import ReloadConfiguration
from corosyncd.executive.config_map_owner import ConfigMapOwner
from corosyncd.executive.engine_state import EngineState, Phase
from corosyncd.executive.state import ExecutiveState
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.values import Value, int32
from corosyncd.link.messages import Reloaded, ReloadRequested
from corosyncd.totem.node_list import contradictions

PRUNED = ("logging.", "totem.", "nodelist.", "quorum.", "uidgid.config.")
"""Keys below these vanish when the new file lacks them."""
KEPT = ("nodelist.local_node_pos",)
FIXED = frozenset(
    (
        "totem.version",
        "totem.threads",
        "totem.ip_version",
        "totem.netmtu",
        "totem.transport",
        "totem.cluster_name",
        "totem.interface.0.broadcast",
        "totem.interface.0.mcastaddr",
        "totem.interface.0.ttl",
        "quorum.provider",
        "system.move_to_root_cgroup",
        "system.allow_knet_handle_fallback",
        "system.sched_rr",
        "system.priority",
        "system.qb_ipc_type",
        "system.state_dir",
        "system.run_dir",
        "system.log_dir",
        "system.socket_dir",
        "system.instance",
        "system.link_semaphores",
        "system.client_queue_limit",
        "system.user_connection_limit",
        "system.protect_settings",
        "system.local_node",
    )
)
"""Taken at the start only: a changed value is named in the log and not taken over."""
SUMMARY_LENGTH = 400
"""Characters of a summary's list of keys: one line of the log takes 512 bytes."""


class Plan(NamedTuple):
    """Names to delete, pairs to set, names whose change was refused."""

    removed: list[str]
    changed: list[tuple[str, Value]]
    refused: list[str]

    def summary(self) -> str:
        """What has changed, for the log: as many keys as fit on its line. Of texts the name alone, since some are secret."""
        values = [(name, value.python()) for name, value in self.changed]
        entries = [f"{name} = {value}" if isinstance(value, int | float) else name for name, value in values]
        entries += [f"{name} removed" for name in self.removed]
        if not entries:
            return "nothing has changed"
        listed, length = 0, 0
        while listed < len(entries) and length + len(entries[listed]) <= SUMMARY_LENGTH:
            length += len(entries[listed]) + len(", ")
            listed += 1
        more = len(entries) - listed
        return ", ".join([*entries[:listed], *([f"and {more} more"] if more else [])])


def plan(current: Mapping[str, Value], wanted: Mapping[str, Value]) -> Plan:
    """Compare the map with what the new file says."""
    refused = sorted(name for name in FIXED if name in wanted and wanted[name] != current.get(name))
    removed = [
        name for name in current if name.startswith(PRUNED) and name not in wanted and name not in KEPT and name not in FIXED
    ]
    changed = [(name, value) for name, value in wanted.items() if name not in FIXED and current.get(name) != value]
    return Plan(removed, changed, refused)


def refusals(outcome: Outcome, known: Mapping[int, str], members: Collection[int], transport: str) -> list[str]:
    """Why a running node cannot take a configuration over: other ids or addresses of ``known`` nodes, errors, another transport.

    The nodes come first, since a changed id may be the reason why the file has no entry for this node any more.
    """
    problems = contradictions(known, outcome.addresses, members)
    problems += map(str, outcome.errors)
    if not outcome.errors and outcome.settings["transport"] != transport:
        new = outcome.settings["transport"]
        problems.append(f"a running node cannot change its transport from {transport} to {new}; stop all nodes, then start them")
    return problems


class Reloads:
    """Engines that wait for the file to be read again. One reading at a time: all that ask meanwhile share the next one.

    They cannot share the present one, which may have read the file before they asked.
    """

    def __init__(self, state: ExecutiveState, keys: ConfigMapOwner) -> None:
        """Nobody has asked."""
        self.requested = False
        """This node's operator wants every node to read its file."""
        self._state = state
        self._keys = keys
        self._reading: list[tuple[EngineState, int]] | None = None
        self._next: list[tuple[EngineState, int]] = []

    def add(self, engine: EngineState, token: int) -> None:
        """An engine wants the file read; ``Reloaded`` answers it under its token."""
        self._next.append((engine, token))
        self._start()

    def done(self, status: int) -> None:
        """The file was read: answer, and read again for those who have asked since."""
        answered, self._reading = self._reading or [], None
        for engine, token in answered:
            engine.send(Reloaded(token, status))
        self._start()

    def engine_gone(self, engine: EngineState) -> None:
        """Drop the requests of a dead engine: the restarted one has asked for nothing."""
        if self._reading is not None:
            self._reading = [request for request in self._reading if request[0] is not engine]
        self._next = [request for request in self._next if request[0] is not engine]

    def _start(self) -> None:
        if self._reading is None and self._next:
            self._reading, self._next = self._next, []
            self._state.act(ReloadConfiguration())

    def forward_request(self, *, in_sync: bool) -> None:
        """Let cfg send the operator's request on the ring. While that cannot be, it waits until cfg admits requests."""
        cfg = self._state.engines.get("cfg")
        if self.requested and cfg is not None and cfg.phase is Phase.RUNNING and not in_sync:
            self.requested = False
            cfg.send(ReloadRequested())

    def apply(self, wanted: Sequence[tuple[str, Value]]) -> None:
        """Make the map what the new file says."""
        changes = plan(dict(self._keys.space.items()), dict(wanted))
        for name in changes.refused:
            self._state.log("CFG", "notice", f"Modified entry '{name}' in corosync.yaml cannot be changed at run-time")
        self._state.log("CFG", "notice", f"Configuration was reloaded: {changes.summary()}")
        self._keys.publish(runtime_keys.reload_progress(True, True))
        self._keys.remove(changes.removed)
        self._keys.publish(changes.changed)
        self._keys.publish([("config.reload_status", int32(1)), *runtime_keys.reload_progress(False, False)])
