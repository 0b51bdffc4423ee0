"""Recognises a file that has missed a change, so that ``config sync`` does not revert the cluster to it.

config_version cannot decide this: many clusters have none, and raising a stale one by hand makes it look current.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from corosyncctl.agent.state import State
from corosyncctl.cluster.reload_preview import has_effect
from corosyncctl.config_files.edits import shared_settings
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed
from corosyncd import DEFAULT_TRANSPORT
from corosyncd.config.differences import differences


def refuse_stale(states: Mapping[TargetHost, State]) -> None:
    """Raise Failed if this node's file would undo a change that the other nodes have made."""
    source = next(state for host, state in states.items() if host.local)
    running = [state for state in states.values() if state.snapshot]
    for host, target in states.items():
        if host.local or (running and not target.snapshot):
            continue
        theirs = _settings(target.files)
        keys = [row.key for row in differences(_settings(source.files), theirs)] if theirs else []
        if not running:
            keys = [key for key in keys if _was_changed_without(source, target, key)]
        elif source.snapshot:
            keys = [key for key in keys if _is_outvoted(source, running, key)]
        if keys:
            raise Failed(
                f"this node may have missed a change: its file would overwrite {listed(keys)} on {host.name}. Run "
                f"corosyncctl config sync on {host.name} instead. If this node's file is the right one, add --force"
            )


def _was_changed_without(source: State, target: State, key: str) -> bool:
    """Return whether the target's backup shows a change away from the source's value, in which the source took no part."""
    before = _settings(target.previous_files)
    return bool(before) and before != _settings(source.previous_files) and before.get(key) == _settings(source.files).get(key)


def _is_outvoted(source: State, running: Collection[State], key: str) -> bool:
    """Return whether the source merely runs with another value than most nodes. A change needs quorum, so few nodes miss it."""
    ours = _settings(source.files)
    if _is_edited(source, key) or not has_effect(key, ours.get("totem.transport", DEFAULT_TRANSPORT)):
        return False
    if all(_version_in_force(state) < _version_in_force(source) for state in running if state is not source):
        return False
    agreeing = [_settings(state.files).get(key) == ours.get(key) for state in running if not _is_edited(state, key)]
    return agreeing.count(False) >= agreeing.count(True)


def _settings(files: Mapping[str, str]) -> dict[str, str]:
    return next((shared_settings(*file) for file in files.items()), {})


def _is_edited(state: State, key: str) -> bool:
    """Return whether a running node's file differs from its daemon in this setting. The nodelist counts as one setting."""
    edited = (*state.pending, *state.needs_restart)
    if key.startswith("nodelist."):
        return any(name.startswith("nodelist") for name in edited)
    return key in edited or (key.startswith("totem.crypto_") and "totem.secauth" in edited)


def _version_in_force(state: State) -> int:
    own = state.snapshot and state.snapshot.find(str(state.node))
    return (own and own.config_version) or 0
