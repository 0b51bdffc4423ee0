"""Shows the diffs of a change, and finds the content that it would discard."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from corosyncctl import terminal
from corosyncctl.agent.operations import Checked
from corosyncctl.agent.state import State, facts_of
from corosyncctl.config_files.edits import settings_of, shared_settings
from corosyncctl.config_files.file_keys import keys_of
from corosyncctl.guard.quorum import end_state
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import listed, printable
from corosyncd.config.load import USERS_DIRECTORY
from corosyncd.config.redaction import redacted

_COMMENT: Final = re.compile(r"(?:^|[ \t])#[# \t]*(\S[^\r\n]*?)[ \t\r]*$", re.MULTILINE)


def show_diffs(states: Mapping[TargetHost, State], files: Mapping[TargetHost, Mapping[str, str]]) -> None:
    """Print each distinct diff once, with the hosts that get it."""
    diffs: dict[tuple[str, tuple[str, ...]], tuple[list[str], list[str]]] = {}
    for host, planned in files.items():
        for path, text in planned.items():
            current = states[host].files
            if text != current.get(path):
                old = current.get(path, next(iter(current.values()), ""))
                before, after = (redacted(content).splitlines() for content in (old, text))
                lines = list(difflib.unified_diff(before, after, n=1, lineterm=""))
                changed = tuple(line for line in lines[2:] if line[0] in "+-")
                diffs.setdefault((path, changed), (lines[2:], []))[1].append(host.name)
    screen = terminal.console()
    for (path, _), (lines, names) in diffs.items():
        screen.line()
        screen.print(terminal.text(f"{path} on {listed(names, len(names))}:"), soft_wrap=True)
        for line in lines or [" (only the key or the line endings change)"]:
            screen.print(terminal.text(line.expandtabs(4), {"+": "green", "-": "red"}.get(line[0], "dim")), soft_wrap=True)


def show_effects(users: Mapping[TargetHost, Collection[str]], replies: Mapping[TargetHost, Checked]) -> None:
    """Print the new files in uidgid.d, and the consequences and warnings in the replies to ``check``."""
    for host, names in users.items():
        print(printable(f"{USERS_DIRECTORY} on {host.name} gets {listed(names, len(names))}"))
    running = {host: reply.consequences for host, reply in replies.items() if reply.consequences is not None}
    _show_grouped("", {host: [f"{name}: {' → '.join(values)}" for name, values in running[host].items()] for host in running})
    _show_grouped("Takes effect only after a restart of every node: ", {host: replies[host].needs_restart for host in running})
    _show_grouped("Warning: ", {host: reply.warnings for host, reply in replies.items()})
    print(flush=True)


def warn_of_lost_protection(states: Mapping[TargetHost, State], files: Mapping[TargetHost, Mapping[str, str]]) -> None:
    """Warn if a host's new file turns off the cipher or the hash. Validation accepts that silently when it is explicit."""
    pairs = {(*old, *new) for host in files for old, new in zip(states[host].files.items(), files[host].items(), strict=False)}
    changes = [(settings_of(*pair[:2]), settings_of(*pair[2:])) for pair in pairs]
    lost = [
        name
        for key, name in (("totem.crypto_cipher", "encryption"), ("totem.crypto_hash", "authentication"))
        if any(old.get(key, "none") != new.get(key, "none") == "none" for old, new in changes)
    ]
    if lost:
        print(f"Warning: this ends {listed(lost)} of the cluster's traffic.")


def show_end_state(states: Mapping[TargetHost, State], files: Mapping[TargetHost, Mapping[str, str]]) -> None:
    """Print the votes before and after all steps of a change, if they differ."""
    for host in (host for host in files if host.local):
        before, after = (end_state(keys, host.id) for keys in (facts_of(states)[host.id].keys, keys_of(files[host])))
        if before and after and before != after:
            print(f"Now:        {before}\nAfterwards: {after}")


def _show_grouped(prefix: str, lines: Mapping[TargetHost, Iterable[str]]) -> None:
    """Print each distinct line once, naming the hosts that reported it unless all of them did."""
    hosts: dict[str, list[str]] = {}
    for host, own_lines in lines.items():
        for line in own_lines:
            hosts.setdefault(line, []).append(host.name)
    for line, names in hosts.items():
        where = "" if len(names) == len(lines) else f" (on {listed(names)})"
        terminal.console().print(terminal.text(f"{prefix}{line}{where}"), soft_wrap=True)


def _content(files: Mapping[str, str]) -> set[tuple[str, str]]:
    """Return the files' comments and settings.

    The values of cluster-wide settings are omitted, because the change is meant to overwrite them.
    """
    found = set()
    for path, text in files.items():
        shared = shared_settings(path, text, version=True)
        found |= {("#", comment) for comment in _COMMENT.findall(redacted(text))}
        found |= {(key, "" if key in shared else value) for key, value in settings_of(path, text).items()}
    return {item for item in found if item[0] not in ("totem.config_version", "system.local_node")}


def discarded(
    states: Mapping[TargetHost, State], files: Mapping[TargetHost, Mapping[str, str]], hosts: Collection[TargetHost], version: int
) -> dict[TargetHost, list[str]]:
    """Return the host-specific content that these hosts would lose, as opposed to content deleted from this node's file.

    Content is not host-specific if this node had it, in force or in its previous file, or if all other nodes have or had it. Nor
    are the cluster-wide settings of a file older than ``version``, the config_version in force: that node has missed a change.
    """
    had = {host: _content(state.files) | _content(state.previous_files) for host, state in states.items() if state.files}
    common = set().union(*(had[host] for host in had if host.local))
    others = [had[host] for host in had if not host.local]
    if len(others) > 1:
        common |= set.intersection(*others)
    edited = {name for host, state in states.items() if host.local for name in (*state.pending, *state.needs_restart)}
    sections = ("nodelist.",) if "nodelist" in edited else ()
    lost = {}
    for host in hosts:
        items = sorted(_content(states[host].files) - _content(files[host]) - common)
        missed = _missed(states[host].files, version)
        own = [(key, value) for key, value in items if key not in edited | missed and not key.startswith(sections)]
        if own:
            lost[host] = [f"the comment '{value}'" if key == "#" else key for key, value in own]
    return lost


def _missed(files: Mapping[str, str], version: int) -> set[str]:
    """Return the cluster-wide settings of those files that are older than ``version``."""
    older = (file for file in files.items() if int(settings_of(*file).get("totem.config_version", version)) < version)
    return {key for file in older for key in shared_settings(*file)}
