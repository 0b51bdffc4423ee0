"""Builds a ``Observations`` from log files alone. Nothing here asks a daemon, resolves a name or reads this host's own files."""

from __future__ import annotations

import io
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import combinations, groupby
from pathlib import PurePath
from typing import Final, NamedTuple

from corosyncctl.diagnose.history.clocks import aligned
from corosyncctl.diagnose.history.event import Event, event
from corosyncctl.diagnose.history.host_log import separated, with_resets
from corosyncctl.diagnose.history.identity import Logs, identify, mentioned, short
from corosyncctl.diagnose.history.merging import Stream, in_year_of, merged
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.logs.archives import STANDARD_INPUT, File, TooMuch, Walk
from corosyncctl.logs.files import LONGEST_LINE, lines_in
from corosyncctl.logs.formats import Line
from corosyncctl.logs.node_names import NodeNames, names_in
from corosyncctl.logs.order import in_written_order, side_by_side
from corosyncctl.logs.pastes import restored
from corosyncctl.logs.reader import Log, Reader, written_at
from corosyncctl.logs.remarks import BOOTED
from corosyncctl.logs.skipped import Reason
from corosyncctl.tool import Failed, listed, printable

MAXIMUM_EVENTS: Final = 1_000_000
_YEARS: Final = range(1900, 3000)
"""Arithmetic on a time near either end of the calendar would overflow."""
_ROTATION: Final = re.compile(r"(?:\.\d{1,3}|-\d{8,10}|(?<=fdata-events)-\d\.jsonl)?(?:\.(?:gz|xz|bz2|zst))?$")


class Used(NamedTuple):
    """A file that has contributed."""

    name: str
    hosts: list[str]
    lines: int
    """The number of relevant lines; 0 for a configuration file."""


class LogFiles:
    """Collects files, and accounts for each."""

    def __init__(self, nodes: NodeNames, progress: Callable[[str, int], None] = lambda _name, _size: None) -> None:
        """Without ``nodes``, the names come from a configuration file among the logs, or else from the logs."""
        self.used: list[Used] = []
        self.irrelevant = 0
        """The number of files in folders and archives that have no relevant line."""
        self.notes: list[str] = []
        """What had to be assumed."""
        self._walk = Walk(self._read, progress)
        self.problems = self._walk.problems
        self._nodes = dict(nodes)
        self._configurations: dict[str, NodeNames] = {}
        self._streams: list[tuple[str, Stream]] = []
        """Each stream with its host. The file's path, which has a slash, stands in for a missing host name."""
        self._spelling: dict[str, str] = {}
        self.system_logs: set[str] = set()
        """The hosts whose whole system log is among the files."""
        self._named = ""
        self._events = 0

    def add(self, path: str, node: str = "") -> None:
        """Read a file, folder or archive; with ``node``, as the log of that node. Raises Failed, OSError."""
        self._named = "stdin" if path == STANDARD_INPUT else path
        streams, problems, configurations = len(self._streams), len(self.problems), len(self._configurations)
        self._walk.path(path)
        if (streams, problems, configurations) == (len(self._streams), len(self.problems), len(self._configurations)):
            self.problems.append((self._named, "has no entries of Corosync, and none about fencing"))
        elif node and len(self._streams) == streams and len(self.problems) > problems:
            raise Failed(": ".join(self.problems[-1]))
        if node:
            self._streams[streams:] = self._of_node(path, node, self._streams[streams:])

    def _of_node(self, path: str, node: str, streams: list[tuple[str, Stream]]) -> list[tuple[str, Stream]]:
        ids, hosts = self._configured(), sorted({host for host, _ in streams if "/" not in host})
        known = ids.get(short(node), int(node) if node.isdecimal() else None)
        if self._nodes and known is None:
            raise Failed(f"unknown node {node}; the nodes are {', '.join(names[0] for names in self._nodes.values())}")
        own = [host for host in hosts if host == short(node) or (known is not None and ids.get(host) == known)]
        if not own and len(hosts) > 1:
            raise Failed(f"{path} has lines of several hosts ({listed(hosts, 8)}), and none is {node}; name it without --record")
        if not own and hosts and hosts[0] in ids:
            raise Failed(f"{path} is the log of another node, {hosts[0]}")
        logged = (stream.host for host, stream in streams if host in (own or hosts))
        self._spelling[short(node)] = next(logged, f"node {node}") if node.isdecimal() else node
        return [(short(node), stream) for host, stream in streams if not own or host in own or "/" in host]

    def _read(self, file: File) -> None:
        if file.name.rpartition("/")[2] in ("corosync.conf", "corosync.yaml"):
            self._configurations[file.name] = names_in(file.name, io.BufferedReader(file.content).read(LONGEST_LINE))
            return
        reader, is_named = Reader(remarks=True, skipped=file.skipped), file.name == self._named
        lines = lines_in(file.content, file.name, file.skipped)
        if file.content.is_binary and not is_named:
            lines = iter(())
        log = _without_absurd_years(reader.read(restored(lines, file.skipped), written_at(file.modified)))
        self.system_logs.update(short(host) for host in log.unfiltered if host)
        if not is_named or log.lines:
            del log.skipped.counts[Reason.OTHER_PROGRAM]
        path = PurePath(file.name)  # Deep in a report, many files that are not logs mention Corosync.
        may_be_log = path.parent == PurePath(self._named) or re.search("log|messages|journal", path.name)
        notes = log.skipped.counted() if is_named or log.lines or may_be_log else []
        self.problems += [(file.name, note) for note in notes]
        if not log.lines:
            self.irrelevant += not (is_named or notes or log.skipped.damage)
            return
        self.used.append(Used(file.name, log.hosts, len(log.lines)))
        if any(short(line.host) == "localhost" and line.entry.event == BOOTED for line in log.lines) and len(log.hosts) == 1:
            self.notes.append(f"{file.name} names only localhost. If it is from several hosts, put each into its own file.")
        for host, part in _by_writer(file.name, log):
            self._spelling.setdefault(short(host), host.removeprefix("/"))
            events = [event(*line.entry, file=file.name, number=line.number) for line in thinned(part)]
            self._add_stream(short(host), Stream(events, log.has_zone, log.has_year, host))

    def add_fetched(self, node: int, log: Log) -> None:
        """Add a part of a live node's system log, which has no file or line numbers to show. Raises Failed."""
        self._spelling[str(node)] = self._nodes[node][0]
        if len(log.hosts) == 1:  # Pacemaker may know the node by its host name.
            self._nodes[node] = [*self._nodes[node], *log.hosts]
        self.system_logs.add(str(node))
        for part in in_written_order(_without_absurd_years(log).lines):
            events = [event(*line.entry) for line in thinned(part)]
            self._add_stream(str(node), Stream(events, log.has_zone, log.has_year))

    def _add_stream(self, host: str, stream: Stream) -> None:
        self._streams.append((host, stream))
        self._events += len(stream.events)
        if self._events > MAXIMUM_EVENTS:
            raise TooMuch(f"the logs have more than {MAXIMUM_EVENTS} relevant lines; name fewer files")

    def _configured(self) -> dict[str, int]:
        pairs = {(short(name), node) for node, names in self._nodes.items() for name in names}
        names = [name for name, _ in pairs]
        return {name: node for name, node in pairs if names.count(name) == 1}

    def observed(self) -> Observations:
        """Return what the files show. Raises Failed if they are of different clusters."""
        self._adopt_configuration()
        streams = self._by_host()
        for alike in streams.values():
            _check_one_host(alike)
        logs = {host: with_resets(merged(own)) for host, own in streams.items()}
        ids, assumed = identify(logs, self._configured() | {host: int(host) for host in logs if host.isdecimal()})
        self._note_unsure(logs, ids, assumed)
        parts = {node: separated(events) for node, events in aligned(_by_node(streams, logs, ids)).items()}
        records = {node: record for node, (record, _) in parts.items() if record}
        remarks = {node: own for node, (_, own) in parts.items() if own}
        names = self._names(logs, ids)
        return Observations(
            0, names, None, records, boot="", remarks=remarks, aliases=ids, is_live=False, system_logs=self.system_logs
        )

    def _names(self, logs: Logs, ids: Mapping[str, int]) -> dict[int, str]:
        """Name each node by the configuration, or else by its own log, by another's, or by its file."""
        names = {node: f"node {node}" for node in mentioned(logs.values())}
        for name in sorted(ids, key=lambda name: ("/" not in name, not name.isdecimal(), name in logs)):
            if "/" not in name or ids[name] < 0:
                names[ids[name]] = printable(self._spelling.get(name, f"node {name}" if name.isdecimal() else name))
        names |= {node: own[0] for node, own in self._nodes.items()}
        return dict(sorted(names.items()))

    def _note_unsure(self, logs: Logs, ids: Mapping[str, int], assumed: Sequence[str]) -> None:
        unknown = [host for host in logs if ids[host] < 0 and not all(each.is_remark for each in logs[host])]
        if who := listed(self._spelling[host] for host in (*assumed, *unknown)):
            self.notes.append(f"The logs do not show the node id of {who}; -c corosync.conf or --record ID=FILE supplies it.")

    def _adopt_configuration(self) -> None:
        found = {name: nodes for name, nodes in self._configurations.items() if nodes}
        self.irrelevant += len(self._configurations) - len(found)
        pairs = {(node, names[0]) for nodes in found.values() for node, names in nodes.items()}
        if self._nodes or not len(pairs) == len(dict(pairs)) == len({name for _, name in pairs}):
            why = "another configuration is in use" if self._nodes else "the node lists differ"
            self.problems += [(name, f"was ignored, because {why}") for name in found]
        else:
            self._nodes = {node: names for nodes in found.values() for node, names in nodes.items()}
            self.used += [Used(name, [], 0) for name in found]

    def _by_host(self) -> dict[str, list[Stream]]:
        references = [stream for _, stream in self._streams if stream.has_year]
        if self._streams and not references:
            self.notes.append("The logs have no years, so the year is a guess from the files' dates.")
        known = {host for host, _ in self._streams} | self._configured().keys()
        found = defaultdict(list)
        for host, stream in sorted(self._streams, key=lambda pair: -len(pair[1].events)):
            if "/" in host:
                host = next((short(part) for part in reversed(host.split("/")) if short(part) in known), host)
            found[host].append(in_year_of(stream, references[:100]))
            references.append(found[host][-1])
        return dict(sorted(found.items()))


def _by_node(streams: Mapping[str, list[Stream]], logs: Logs, ids: Mapping[str, int]) -> dict[int, list[Event]]:
    """Join the logs of the hosts that are one node. Raises Failed."""
    hosts: dict[int, list[str]] = defaultdict(list)
    for host in logs:
        hosts[ids[host]].append(host)
    whole = {}
    for node, own in hosts.items():
        _check_one_cluster(node, {host: logs[host] for host in own if "/" not in host})
        events = logs[own[0]] if len(own) == 1 else with_resets(merged(stream for host in own for stream in streams[host]))
        whole[node] = [_with_target(each, ids) for each in events]
    return whole


def _without_absurd_years(log: Log) -> Log:
    if absurd := [line for line in log.lines if line.entry.time.year not in _YEARS]:
        log.skipped.add(Reason.BAD_TIME, absurd[0].number, len(absurd))
        return log._replace(lines=[line for line in log.lines if line.entry.time.year in _YEARS])
    return log


def _by_writer(file: str, log: Log) -> Iterator[tuple[str, list[Line]]]:
    """Yield the parts of a log with their hosts. The file's path stands in for a missing name."""
    named = [host for host in log.hosts if short(host) != "localhost"]
    fallback = named[0] if len(named) == 1 else f"/{_ROTATION.sub('', file, 1)}"
    excerpts = [log.lines] if named else side_by_side(log.lines)
    for excerpt in excerpts:
        if len(excerpts) > 1:
            fallback = f"/{file}:{excerpt[0].number}"
        for part in in_written_order(excerpt):
            yield fallback if short(part[0].host) in ("", "localhost") else part[0].host, part


def thinned(lines: Sequence[Line]) -> Iterator[Line]:
    """Keep only the ends of each run of routine messages. Retransmit lists form a new run every minute, which dates them."""
    for kind, alike in groupby(lines, _routine_kind):
        run = list(alike)
        yield from (run[0], run[-1]) if kind and len(run) > 2 else run


def _routine_kind(line: Line) -> object:
    if not line.is_routine or "embers[" in line.entry.text:
        return None
    return line.entry.time.timestamp() // 60 if line.entry.text.startswith("Retransmit List") else "routine"


def _with_target(each: Event, ids: Mapping[str, int]) -> Event:
    if not each.is_about_fencing_of_peer:
        return each
    return replace(each, fields={**each.fields, "node": ids[short(each.fields["target"])]})


def _check_one_host(streams: Sequence[Stream]) -> None:
    """Refuse hosts that differ only in their domains, since names are compared without those."""
    logs: dict[str, list[Event]] = defaultdict(list)
    for each in sorted(streams, key=lambda each: each.events[0].time):
        if "." in each.host and "/" not in each.host:
            logs[each.host.lower()] += each.events
    if hosts := _concurrent(logs):
        raise Failed(f"{listed(hosts)} have the same short name; name each node's log with --record ID=FILE")


def _check_one_cluster(node: int, logs: Mapping[str, Sequence[Event]]) -> None:
    if hosts := _concurrent(logs):
        raise Failed(f"{listed(hosts)} both have the node id {node}; name the logs of one cluster at a time")


def _concurrent(logs: Mapping[str, Sequence[Event]]) -> tuple[str, str] | None:
    """Return two hosts whose daemons ran at the same time. One after the other, they are a renamed or replaced node."""
    for (one, first), (other, second) in combinations(logs.items(), 2):
        if first[0].time < second[-1].time and second[0].time < first[-1].time:
            pids = [{each.pid for each in events if not each.is_remark} for events in (first, second)]
            if all(pids) and pids[0].isdisjoint(pids[1]):
                return one, other
    return None
