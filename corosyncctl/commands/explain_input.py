"""Decides what ``corosyncctl explain`` is asked about: log files, a support bundle, or the cluster of this host."""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Final

from coroipc.errors import AccessDenied, SecurityError
from corosyncctl.diagnose.analysis.past import past
from corosyncctl.diagnose.history.incident import RESET_WINDOW
from corosyncctl.diagnose.history.outages import Outage
from corosyncctl.diagnose.history.records import moved_along
from corosyncctl.diagnose.log_files import LogFiles
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.logs.archives import STANDARD_INPUT
from corosyncctl.logs.files import LONGEST_LINE, decompressed
from corosyncctl.logs.node_names import NodeNames, names_in
from corosyncctl.logs.skipped import Skipped
from corosyncctl.tool import Failed, counted, listed, printable

OF_THE_PRESENT: Final = ("quorum", "links")
PROGRESS_SECONDS: Final = 0.25


def sort_arguments(options: argparse.Namespace) -> None:
    """Move a first argument that is not a node to ``paths``, and a support bundle to ``report``. Raises Failed."""
    if options.what and _is_path(options):
        options.what, options.paths = "", [options.what, *options.paths]
    if len(options.paths) == 1 and _is_bundle(options.paths[0]):
        options.report = options.paths.pop()
    if options.paths and (options.ssh or options.report):
        raise Failed("log files are explained on their own; to add one to --ssh or --report, use --record NODE=FILE")
    if options.what == "links" and (options.paths or options.until):
        raise Failed("explain links describes the present; for past incidents, name a node or nothing")
    for word in options.record:
        if not all(word.partition("=")):
            raise Failed(f"--record needs NODE=FILE, not {word}")


def _is_path(options: argparse.Namespace) -> bool:
    """Tell a path from a node. A word that names both is the node if the other paths include its file or folder."""
    word = options.what
    if word == STANDARD_INPUT or "/" in word or word.endswith((".tar.gz", ".log")):
        return True
    if word in OF_THE_PRESENT or not os.path.exists(word):
        return False
    if options.paths:
        return not any(Path(os.path.realpath(word)).is_relative_to(os.path.realpath(it)) for it in options.paths)
    if options.ssh or options.report or options.record or word.isdecimal():
        return False
    from corosyncd.config import source

    with suppress(OSError, Failed):
        return not any(word in names for names in _configured(source.candidates(options.config)[0]).values())
    return True


def _is_bundle(path: str) -> bool:
    if os.path.isfile(path):
        with suppress(Failed, OSError), open(path, "rb") as file:
            return decompressed(file, path, Skipped()).head.startswith(b"corosync-report/")
    return False


def _configured(path: str) -> NodeNames:
    with open(path, "rb") as file:
        return names_in(path, file.read(LONGEST_LINE))


def gather(options: argparse.Namespace) -> Observations:
    """Collect the observations and records that the options select. Raises Failed."""
    return with_files(options)[0]


def with_files(options: argparse.Namespace) -> tuple[Observations, LogFiles | None]:
    """Like ``gather``, but also return the account of the files."""
    paths = getattr(options, "paths", [])
    live = None if paths else _observed(options)
    if live and not options.record:
        return live, None
    if live:
        nodes = _names_of(live)
    elif options.config:
        nodes = _configured(options.config)
    else:
        nodes = {}
    with _progress() as show:
        files = LogFiles(nodes, show)
        for path in dict.fromkeys(paths):
            files.add(path)
        for node, _, path in (word.partition("=") for word in options.record):
            files.add(path, str(live.node(node)) if live else node)
    read = files.observed()
    _report_problems(files)
    if not (live or read.records or read.remarks):
        raise Failed("found no timestamped lines of Corosync, and none about fencing")
    return _combined(live, read) if live else read, files


def _observed(options: argparse.Namespace) -> Observations | None:
    """Observe the cluster. Return None if ``--record`` is all there is to go by. The imports are slow, so they are lazy."""
    from corosyncctl.diagnose.collect import observe

    can_do_without = options.record and options.what not in OF_THE_PRESENT
    if options.report:
        from corosyncctl.diagnose.bundle import read_bundle

        observed = read_bundle(options.report)
    elif options.ssh:
        from corosyncctl.diagnose.collect.remote import everywhere

        observed = everywhere(options.config)
    else:
        try:
            observed = observe.thoroughly(options.config)
        except (AccessDenied, SecurityError, PermissionError):
            if can_do_without:
                return None
            raise
        if can_do_without and not observed.here:
            return None
    if options.what in OF_THE_PRESENT and observed.snapshot is None:
        if options.report:
            raise Failed(f"no daemon was responding when {options.report} was written")
        observe.fail_without_daemon(observed)
    return observed


def _names_of(live: Observations) -> NodeNames:
    return {node: [name, *filter(None, [live.addresses.get(node)])] for node, name in live.names.items()}


def with_system_logs(live: Observations, node: int | None, until: datetime | None) -> Observations:
    """Add what the hosts' system logs show, which are read like files. Raises Failed."""
    from corosyncctl.diagnose.collect.system_logs import system_logs

    files, problems = LogFiles(_names_of(live)), defaultdict(list)
    for host, log in sorted(system_logs(live, node, until).items()):
        for part in log.parts:
            files.add_fetched(host, part)
        if log.problem:
            problems[f"{'was read only in part' if log.parts else 'was not read'}: {log.problem}"].append(live.name(host))
    notes = [f"The system log of {listed(names)} {problem}." for problem, names in problems.items()]
    read = files.observed()
    if read.system_logs and _misses_incident(read, past(live, node, until).chosen):
        notes.append("The system log has nothing about the cluster at that time; it may have been rotated.")
    return replace(_with_remarks(live, read), notes=notes)


def _misses_incident(read: Observations, incident: Outage | None) -> bool:
    if incident is None or incident.is_planned:
        return False
    events = (each for own in (*read.records.values(), *read.remarks.values()) for each in own)
    return all(abs(each.time - incident.time) > RESET_WINDOW for each in events)


def _combined(live: Observations, read: Observations) -> Observations:
    """Add the files to the observations."""
    return _with_remarks(replace(live, records=live.records | read.records), read)


def _with_remarks(live: Observations, read: Observations) -> Observations:
    """Add the remarks of the nodes that have none yet. They follow their node's record to the local clock."""
    remarks = {node: moved_along(events, live.history.get(node, [])) for node, events in read.remarks.items()}
    return replace(live, remarks={**remarks, **live.remarks}, system_logs={*live.system_logs, *read.system_logs})


@contextmanager
def _progress() -> Iterator[Callable[[str, int], None]]:
    """Yield a function that shows the progress on a terminal. It does without rich, which a plain installation lacks."""
    due, is_shown = time.monotonic() + PROGRESS_SECONDS, False

    def show(name: str, size: int) -> None:
        nonlocal due, is_shown
        if time.monotonic() >= due and sys.stderr.isatty() and not (name == "stdin" and sys.stdin.isatty()):
            due, is_shown = time.monotonic() + PROGRESS_SECONDS, True
            room = max(shutil.get_terminal_size().columns - 20, 1)
            print(f"\r\x1b[K{size // 10**6} MB read: {printable(name)[-room:]}", end="", file=sys.stderr, flush=True)

    try:
        yield show
    finally:
        if is_shown:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)


def _report_problems(files: LogFiles) -> None:
    names = defaultdict(list)
    for name, problem in files.problems:
        names[problem].append(name)
    for problem, alike in names.items():
        print(printable(f"corosyncctl: {listed(alike, 2)}: {problem}"), file=sys.stderr)


def account(files: LogFiles) -> str:
    """List the files that were used, and what had to be assumed."""
    lines = ["Files used:"]
    for each in files.used:
        hosts = f" of {listed(each.hosts)}" if each.hosts else ""
        lines.append(f"  {each.name}: {counted(each.lines, 'line') + hosts if each.lines else 'node names'}")
    if files.irrelevant:
        lines.append(f"  ({counted(files.irrelevant, 'other file')} had no relevant lines)")
    return "\n".join(map(printable, lines + files.notes))
