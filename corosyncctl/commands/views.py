"""``corosyncctl status --ssh``, which shows every node's view side by side, and ``--watch``, which updates continuously."""

from __future__ import annotations

import argparse
import json
import re
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from typing import Any, Final, NamedTuple

from rich.console import Group, RenderableType
from rich.live import Live
from rich.table import Table
from rich.text import Text

from corosyncctl.agent.client import Agents
from corosyncctl.agent.state import State
from corosyncctl.cluster.reload_preview import KEY
from corosyncctl.cluster.snapshot import SCHEMA, ObservedLink, Snapshot
from corosyncctl.cluster.verdict import verdict
from corosyncctl.commands.services import alarm, service_lines, services_as_json
from corosyncctl.config_files.edits import shared_settings
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.collect.observe import PacemakerReading, quickly, read_pacemaker
from corosyncctl.diagnose.collect.remote import survey, with_states
from corosyncctl.diagnose.model import findings
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.monitor import overview
from corosyncctl.monitor.sampler import Sampler
from corosyncctl.ssh import TargetHost
from corosyncctl.terminal import console, table, text
from corosyncctl.tool import UNREACHABLE, listed
from corosyncd.config.differences import differences

WATCH_SECONDS: Final = 0.25
WATCH_SSH_SECONDS: Final = 2.0
READING_AGE: Final = 2.0
WORKLOAD_SECONDS: Final = 2.0
"""The pause between two questions of ``--watch`` to Pacemaker."""


class Screen(NamedTuple):
    """One rendering of a view. In a pipe, ``--watch`` reprints it only when ``signature`` changes."""

    content: RenderableType
    data: dict[str, Any]
    status: int
    signature: object


def show(options: argparse.Namespace) -> int:
    """Print the view once, or until interrupted."""
    if not options.watch:
        screen = _cluster(options.config)
        _print(screen, options.json)
        return screen.status
    if options.ssh:
        return _watch(lambda: _cluster(options.config), WATCH_SSH_SECONDS, options.json)
    sampler = Sampler(options.config)
    sampler.start()
    with ThreadPoolExecutor(1) as pool:  # Leaving the block waits for Pacemaker's tools, so that none outlives the command.
        workloads = _workloads(pool, sampler)
        return _watch(lambda: _local(sampler, next(workloads)), WATCH_SECONDS, options.json)


def _workloads(pool: ThreadPoolExecutor, sampler: Sampler) -> Iterator[PacemakerReading]:
    """Yield Pacemaker's latest reply. Only the first is waited for."""

    def ask() -> PacemakerReading:
        reading = sampler.current(READING_AGE)
        return read_pacemaker(reading.snapshot) if reading else PacemakerReading(pacemakers=None)

    latest = pool.submit(ask).result()
    while True:
        due = time.monotonic() + WORKLOAD_SECONDS
        while time.monotonic() < due:
            yield latest
        asked = pool.submit(ask)
        while not asked.done():
            yield latest
        latest = asked.result()


def _print(screen: Screen, as_json: bool) -> None:
    if as_json:
        print(json.dumps(screen.data), flush=True)
    else:
        console().print(screen.content)


def _watch(look: Callable[[], Screen], seconds: float, as_json: bool) -> int:
    for number in (signal.SIGINT, signal.SIGTERM):  # Handle these signals, so that the terminal is restored on exit.
        signal.signal(number, signal.default_int_handler)
    terminal, shown = console(), None
    live = (
        Live(console=terminal, auto_refresh=False)
        if terminal.is_terminal and not terminal.is_dumb_terminal and not as_json
        else None
    )
    with suppress(KeyboardInterrupt), live or nullcontext():
        while True:
            screen = look()
            screen = screen._replace(content=Group(text(time.strftime("%Y-%m-%d %H:%M:%S"), "dim"), screen.content, text("")))
            if live:
                live.update(screen.content, refresh=True)
            elif screen.signature != shown:
                _print(screen, as_json)
            shown = screen.signature
            time.sleep(seconds)
    return 0


def _link(link: ObservedLink | None) -> Text:
    if link is None:
        return text("-")
    latency = f"{link.latency_seconds * 1000:6.2f} ms" if link.latency_seconds else ""
    state = text("up", "green") if link.connected else text("down", "red")
    return (
        state
        + text(f"  {latency:9}  MTU {link.mtu}" if link.mtu else "")
        + text(link.loss_text and f"  {link.loss_text}", "yellow")
    )


def _links(views: Iterable[Snapshot]) -> Table:
    """Return a table of link states, with a row for each ordered pair of nodes."""
    pairs = [(view, node) for view in views for node in view.nodes if node.id != view.node]
    numbers = sorted({link.number for _, node in pairs for link in node.links})
    result = table("FROM", "TO", "MEMBER", *(f"LINK {number}" for number in numbers))
    for view, node in pairs:
        links = {link.number: link for link in node.links}
        member = text("yes") if node.member else text("no", "red")
        result.add_row(text(view.name(view.node)), text(node.name), member, *(_link(links.get(number)) for number in numbers))
    return result


def _lines(found: list[Finding]) -> list[Text]:
    return [text(line, "yellow" if each.severity is Severity.WARN else "red") for each in found for line in ("", *each.lines())]


def _signature(found: list[Finding]) -> list[str]:
    # Strip times, so that a change of time alone does not count as a new state.
    return [re.sub(r"\bin \d+ s\b|\d\d:\d\d:\d\d", "", each.summary + each.next_step) for each in found]


def _local(sampler: Sampler, pacemaker: PacemakerReading) -> Screen:
    reading = sampler.current(READING_AGE)
    if reading is None:
        error, found = sampler.error or "the daemon does not respond", overview.outage(sampler)
        data = {"schema": SCHEMA, "error": error} | findings.as_json(found)
        return Screen(Group(text(error, "red"), *_lines(found)), data, UNREACHABLE, (error, _signature(found)))
    observed = overview.with_services(overview.observe(sampler, reading), pacemaker)
    view, workload, found = reading.snapshot, observed.workload, diagnose(observed).findings
    members = f"{len(view.nodes) - len(view.missing)} of {len(view.nodes)} nodes"
    head = f"{view.cluster} · {alarm(workload)}{members} · {verdict(view)} · {overview.margin(view)}"
    placement, style = service_lines(observed), "bold" if view.quorate and not alarm(workload) else "bold red"
    content = Group(text(head, style), *map(text, placement), text(""), _links([view]), *_lines(found))
    data = view.as_json() | services_as_json(observed) | findings.as_json(found)
    return Screen(content, data, 0, (head, placement, view.sequence, view.problems(), _signature(found)))


def _cluster(config: str) -> Screen:
    agents = Agents(config)
    with ThreadPoolExecutor(1) as pool:
        asked = pool.submit(survey, config, probe=True, agents=agents)
        observed = quickly(config)
    states = asked.result()
    observed = with_states(observed, states, None if config else agents.ssh)
    found, own, placement = diagnose(observed).findings, observed.snapshot, service_lines(observed)
    apart = {*observed.unconfigured, *observed.strangers} - {observed.here}
    known = {host: state for host, state in states.items() if isinstance(state, State) and host.id not in apart}
    rows = [_row(host, state, known) if host.id not in apart else _foreign_row(host, state) for host, state in states.items()]
    split = {node for each in found if each.id == "split-brain" for node in each.nodes}
    result = table("NODE", "VERSION", "QUORUM", "RING", "MEMBERS", "CONFIGURATION")
    for row, state in zip(rows, states.values(), strict=True):
        agreement = text(row["configuration"], "" if row["configuration"].startswith("same") else "red")
        ring = (
            [text("not in the cluster", "red"), text("-"), text("-")]
            if row["id"] in apart
            else _ring_cells(state, row["id"] in split)
        )
        result.add_row(text(row["name"]), text(row["version"] or "-"), *ring, agreement)
    notes = [text(f"{host.name}: {note}", "yellow") for host, state in states.items() if (note := _note(state))]
    alarms = ("SPLIT BRAIN · " if split else "") + alarm(observed.workload)
    head = f"{own.cluster} · {alarms}{verdict(own)}" if own else "the local daemon is not responding"
    links = _links(state.snapshot for state in known.values() if state.snapshot)
    content = Group(text(head, "bold"), *map(text, placement), text(""), result, *notes, text(""), links, *_lines(found))
    status = UNREACHABLE if own is None else max(findings.exit_status(found), any(row["problems"] for row in rows))
    data = (own.as_json() if own else {"schema": SCHEMA}) | {"views": rows} | services_as_json(observed)
    nodes = [(row["problems"], row["configuration"], row["version"]) for row in rows]
    return Screen(content, data | findings.as_json(found), int(status), (nodes, placement, _signature(found)))


def _note(state: State | str) -> str:
    if isinstance(state, str):
        return state
    return f"{state.installed} is installed, and starts with the next restart" if state.outdated else ""


def _ring_cells(state: State | str, split: bool) -> list[Text]:
    if isinstance(state, str) or (view := state.snapshot) is None:
        return [text("unreachable" if isinstance(state, str) else f"daemon {state.daemon}", "red"), text("-"), text("-")]
    quorum = "NO QUORUM" if not view.quorate else "quorate (split)" if split else "quorate"
    members = f"{len(view.nodes) - len(view.missing)} of {len(view.nodes)}"
    return [
        text(quorum, "green" if quorum == "quorate" else "red"),
        text(f"{view.representative:x}.{view.sequence:x}"),
        text(members),
    ]


def _row(host: TargetHost, state: State | str, known: dict[TargetHost, State]) -> dict[str, Any]:
    row: dict[str, Any] = {"name": host.name, "id": host.id, "version": None, "installed": None, "daemon": None, "snapshot": None}
    if isinstance(state, str):
        return row | {"configuration": "unknown", "problems": [state]}
    troubles = _disagreements(state, known)
    view = state.snapshot
    own = view and view.find(str(view.node))
    same = "same" + (f" (version {own.config_version})" if own and own.config_version else "")
    return row | {
        "version": state.version,
        "installed": state.installed,
        "daemon": state.daemon,
        "snapshot": view and view.as_json(),
        "configuration": ", ".join(troubles) or same,
        "problems": [*(view.problems() if view else [f"the daemon is {state.daemon}"]), *troubles.values()],
    }


def _foreign_row(host: TargetHost, state: State | str) -> dict[str, Any]:
    """Describe a host that is not configured as this node. Its files are left out of the comparison."""
    row = _row(host, "it does not have this cluster's configuration", {}) | {"configuration": "not this cluster's"}
    if isinstance(state, str):
        return row
    view = state.snapshot and state.snapshot.as_json()
    return row | {"version": state.version, "installed": state.installed, "daemon": state.daemon, "snapshot": view}


def _disagreements(state: State, known: dict[TargetHost, State]) -> dict[str, str]:
    """Return how a node differs from the majority or from its own files, as table labels mapped to sentences."""

    def settings(each: State) -> tuple[tuple[str, str], ...]:
        return tuple(sorted(next((shared_settings(*file, version=True) for file in each.files.items()), {}).items()))

    found = {}
    if state.outdated:
        found["restart pending"] = f"{state.installed} is installed, but not yet running; see corosyncctl restart"
    if state.errors:
        return {"invalid": state.errors[0]} | found
    usual = Counter(settings(each) for each in known.values() if not each.errors).most_common(1)[0][0]
    if rows := differences(dict(usual), dict(settings(state))):
        found["differs"] = f"its file differs in {listed(row.key for row in rows)}; see corosyncctl config sync"
    if state.key_digest != Counter(each.key_digest for each in known.values()).most_common(1)[0][0]:
        found["key differs"] = "its key file differs"
    if pending := [*state.pending, *state.needs_restart]:
        found["key not in force" if pending == [KEY] else "not in force"] = f"not in force: {listed(pending)}"
    return found
