"""Collects, writes and reads support bundles, which contain a node's state, logs and configuration without its secrets."""

from __future__ import annotations

import io
import json
import os
import re
import tarfile
import time
import zlib
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from typing import IO, Final

from coroipc.errors import CorosyncError
from corosyncctl.cluster.codec import decode, encode
from corosyncctl.cluster.handshakes import Handshake
from corosyncctl.cluster.programs import output_of
from corosyncctl.cluster.snapshot import ANSWER_SECONDS, ObservedLink, Snapshot, time_limit
from corosyncctl.cluster.unconfigured import Outline, Unconfigured
from corosyncctl.config_files.edits import shared_settings
from corosyncctl.config_files.files import read_text
from corosyncctl.diagnose import privacy
from corosyncctl.diagnose.checks import measurements, report
from corosyncctl.diagnose.collect import stored_survey
from corosyncctl.diagnose.collect.events import events_in, parse, report_skipped
from corosyncctl.diagnose.collect.observe import thoroughly
from corosyncctl.diagnose.collect.remote import records_of
from corosyncctl.diagnose.collect.system_logs import system_logs
from corosyncctl.diagnose.excerpts import excerpt
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.model.observations import Network, Observations, Peer
from corosyncctl.guard.facts import Dependents
from corosyncctl.logs.archives import BoundedHeader
from corosyncctl.logs.files import lines_of
from corosyncctl.logs.reader import Log, Reader
from corosyncctl.logs.system_log import SystemLog
from corosyncctl.pacemaker.workload import Workload
from corosyncctl.ssh import Ssh
from corosyncctl.tool import Failed, printable
from corosyncd.config import source
from corosyncd.config.redaction import Secrets
from libcmap import Cmap, Map

LOG_BYTES: Final = 2 << 20
"""How much of the end of each log a bundle includes."""
LARGEST_MEMBER: Final = 16 << 20
LARGEST_BUNDLE: Final = 1 << 30
"""The decompressed size limits, in bytes, for one JSON file and for the whole bundle."""
KEPT_BYTES: Final = 128 << 20
"""The memory limit for reading one node's events.

It allows for 16 MiB of log, because bundles from earlier releases contain whole logs.
"""
_JSON_FILES: Final = ("manifest.json", "observed.json", stored_survey.FILE)
_CONFIGURATIONS: Final = (".conf", ".yaml", ".yml")
_NO_SYSTEM_LOG: Final = "the version that wrote this bundle did not store it"
_COMMAND_SECONDS: Final = 10.0
_COMMANDS: Final = {
    "journal.txt": ("journalctl", "--unit=corosync", "--output=short-iso-precise", "--lines=5000", "--no-pager"),
    "interfaces.txt": ("ip", "-statistics", "address"),
    "routes.txt": ("ip", "route"),
    "host.txt": ("uname", "--all"),
}


def write_bundle(path: str, members: dict[str, str]) -> None:
    """Create an archive that only its owner can read. Raises OSError."""
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        try:
            with tarfile.open(fileobj=file, mode="w:gz") as archive:
                for name, text in members.items():
                    data, entry = text.encode(errors="backslashreplace"), tarfile.TarInfo(f"corosync-report/{name}")
                    entry.size, entry.mtime, entry.mode = len(data), int(time.time()), 0o600
                    archive.addfile(entry, io.BytesIO(data))
        except OSError:
            os.unlink(path)
            raise


def collect(config: str) -> dict[str, str]:
    """Return this host's files for a bundle, by name. This works even if the daemon is down or hung."""
    observed = thoroughly(config)
    config = source.specified(config) or (observed.snapshot.config_file if observed.snapshot else "")
    found = measurements.gather(config, observed)
    system_log = system_logs(observed, None, None).get(observed.here, SystemLog())
    stored = {  # Earlier releases read this too: add keys, but keep the length of each list that stands for a tuple.
        "node": observed.here,
        "names": dict(observed.names),
        "addresses": dict(observed.addresses),
        "time": observed.now.isoformat(),
        "boot": observed.boot,
        "hung": bool(observed.hung),
        "device_connected": observed.device_connected,
        "multicast": observed.multicast,
        "services": observed.services,
        "uptime": observed.uptimes.get(observed.here, 0),
        "process": observed.process,
        "process_started": observed.process_started and observed.process_started.isoformat(),
        "restarting": bool(observed.restarting),
        "files": observed.files[observed.here]._asdict() if observed.here in observed.files else None,
        "system_log_problem": system_log.problem,
        "workload": encode(observed.workload),
        "dependents": encode(observed.dependents),
        "reader_failure": observed.reader_failure,
        "is_changing": observed.is_changing,
        "pacemakers": observed.pacemakers,
        "pacemaker_stopped": bool(observed.stopped_pacemakers),
        "may_have_resources": observed.may_have_resources,
        "voting": {
            key: privacy.map_value(key, value) if isinstance(value, str) else value for key, value in observed.voting.items()
        },
        "unconfigured": observed.unconfigured[observed.here].predicate if observed.here in observed.unconfigured else "",
    }
    links = observed.by_node[observed.here].links if observed.snapshot else []
    heard = [(node.id, link.number) for node, link in links if link.handshake == Handshake.UNANSWERED]
    stored |= {"snapshot": observed.snapshot and observed.snapshot.as_json(), "heard": heard, "network": observed.network}
    files = {
        "observed.json": json.dumps(stored),
        **_logs(observed.records.get(observed.here, []), system_log),
        "doctor.txt": report.report(report.examine(found).items()) + "\n",
        "map.txt": "".join(
            f"{key} = {privacy.map_value(key, value)}\n"
            for key, value in found.running.items()
            if key.startswith(measurements.MAP_PREFIXES) and key != "totem.key"
        ),
    }
    with suppress(CorosyncError, Failed), time_limit(ANSWER_SECONDS if observed.snapshot else 0.1), Cmap(Map.STATS) as statistics:
        files["statistics.txt"] = "".join(f"{key} = {value.value!s}\n" for key, value in statistics.items())
    with suppress(OSError, KeyError), open(str(found.written["logging.logfile"]), "rb") as log:
        log.seek(max(0, os.fstat(log.fileno()).st_size - LOG_BYTES))
        files["corosync.log"] = log.read(LOG_BYTES).decode(errors="replace")
    for name, command in _COMMANDS.items():
        if (output := output_of(command, _COMMAND_SECONDS, check=False)) is not None:
            files[name] = output[-LOG_BYTES:]
    configurations = [f"key: {found.running.get('totem.key', '')!s}"]
    for path in filter(None, source.choose(config)):
        with suppress(OSError, Failed):
            if (text := read_text(path)) is not None:
                files[os.path.basename(path)] = privacy.configuration(path, text)
                configurations.append(text)
    secrets = secrets_in(configurations)
    return {name: secrets.removed_from(text) for name, text in files.items()}


def secrets_in(configurations: Iterable[str]) -> Secrets:
    """Return what must be removed from every file of a bundle, since logs and errors may quote a part of the key."""
    return Secrets(configurations, shortest=16)


def logs_without_agent(observed: Observations, nodes: Collection[int], ssh: Ssh) -> dict[int, dict[str, str]]:
    """Fetch the logs of hosts that have no working corosyncctl, which ``explain --ssh`` reads too."""
    observed = replace(observed, names={node: observed.names[node] for node in nodes}, stored_logs=None)
    records = records_of(observed, ssh)
    logs = system_logs(replace(observed, records=observed.records | records), None, None)
    return {node: _logs(events, logs.get(node, SystemLog())) for node, events in records.items()}


def _logs(events: list[Event], system_log: SystemLog) -> dict[str, str]:
    excerpts = {f"system{number}.log": excerpt(part) for number, part in enumerate(system_log.parts, 1)}
    return {"events.jsonl": _exported(events)} | excerpts


def _exported(events: list[Event]) -> str:
    """Return the newest events that fit into LOG_BYTES. Routine events are dropped first."""
    lines, room = {}, LOG_BYTES
    for _, _, place in sorted(((bool(each.name), each.is_notable(), place) for place, each in enumerate(events)), reverse=True):
        line = f"{events[place].as_json()}\n"
        if (room := room - len(line)) < 0:
            break
        lines[place] = line
    return "".join(lines[place] for place in sorted(lines))


def observations_of(files: dict[str, str], events: list[Event] | None = None, parts: Sequence[Log] = ()) -> Observations:
    """Build the diagnosis input from one node's files in a bundle. ``events`` takes the place of events.jsonl."""
    observed = json.loads(files["observed.json"])
    here, (peers, mtus, duplicates) = int(observed["node"]), observed["network"]
    lack, started = observed.get("unconfigured"), observed.get("process_started")
    pacemakers = observed.get("pacemakers", ())
    if events is None:
        events = list(parse(files["events.jsonl"].split("\n")))
    return Observations(
        here=here,
        names={int(node): printable(name) for node, name in observed["names"].items()},
        snapshot=observed["snapshot"] and _with_heard(Snapshot.from_json(observed["snapshot"]), observed["heard"]),
        records={here: events} if events else {},
        hung={here} if observed["hung"] else set(),
        network=Network(
            None if peers is None else tuple(Peer(*peer) for peer in peers),
            {int(link): int(mtu) for link, mtu in mtus.items()},
            duplicates and {address: tuple(map(printable, macs)) for address, macs in duplicates.items()},
        ),
        now=datetime.fromisoformat(observed["time"]).astimezone(),
        boot=observed["boot"],
        device_connected=observed.get("device_connected"),
        multicast=bool(observed.get("multicast")),
        # The names end up in a command for root, so only known ones are taken from a bundle.
        services=tuple(name for name in ("corosync-qdevice", "pacemaker") if name in observed.get("services", ())),
        addresses={int(node): printable(address) for node, address in observed.get("addresses", {}).items()},
        uptimes={here: float(observed.get("uptime", 0))},
        process=observed.get("process"),
        process_started=datetime.fromisoformat(started).astimezone() if started else None,
        restarting=[here] if observed.get("restarting") else [],
        files={here: stored_survey.files_of(observed["files"])} if observed.get("files") else {},
        stored_logs={here: SystemLog(parts, printable(observed.get("system_log_problem", _NO_SYSTEM_LOG)))},
        workload=decode(Workload, observed["workload"]) if observed.get("workload") else None,
        dependents=decode(Dependents, observed.get("dependents", {})),
        reader_failure=printable(observed.get("reader_failure", "")),
        is_changing=bool(observed.get("is_changing")),
        pacemakers=None if pacemakers is None else list(map(int, pacemakers)),
        stopped_pacemakers=[here] if observed.get("pacemaker_stopped") else [],
        may_have_resources=bool(observed.get("may_have_resources")),
        voting=dict(observed.get("voting", {})),
        unconfigured={here: Unconfigured(printable(lack), bool(observed["snapshot"]))} if lack else {},
    )


def _with_heard(snapshot: Snapshot, heard: list[list[int]]) -> Snapshot:
    """Mark the links that were down although packets arrived. Bundles from earlier releases have only this list."""

    def marked(node: int, link: ObservedLink) -> ObservedLink:
        return link._replace(handshake=Handshake.UNANSWERED) if [node, link.number] in heard else link

    nodes = (node._replace(links=tuple(marked(node.id, link) for link in node.links)) for node in snapshot.nodes)
    return snapshot._replace(nodes=tuple(nodes))


def _events_of(file: IO[bytes], name: str) -> list[Event]:
    reader = Reader(kept_bytes=KEPT_BYTES)
    log = reader.read(lines_of(file, name, reader.skipped))
    report_skipped(name, log)
    return events_in([log])


def _unconfigured(host: Observations, observer: Observations) -> Unconfigured | None:
    """Return what a host had instead of the observer's configuration. Earlier releases stored only its daemon's view."""
    if host.snapshot and observer.snapshot and not host.unconfigured:
        lack = Outline.of_snapshot(host.snapshot).lacks(Outline.of_snapshot(observer.snapshot))
        return Unconfigured(lack, may_run=True) if lack else None
    return host.unconfigured.get(host.here)


def _is_foreign(host: Observations, observer: Observations) -> bool:
    theirs, ours = host.snapshot, observer.snapshot
    return bool(theirs and ours and Outline.of_snapshot(theirs).is_foreign_to(Outline.of_snapshot(ours)))


def read_bundle(path: str) -> Observations:
    """Return the observations that a bundle recorded. Nothing is extracted to disk. Raises Failed, OSError."""
    folders: dict[str, dict[str, str]] = {}
    records: dict[str, list[Event]] = {}
    parts: dict[str, dict[str, Log]] = defaultdict(dict)
    try:
        with tarfile.open(path, "r|*", tarinfo=BoundedHeader) as archive:
            for entry in archive:
                folder, _, name = entry.name.removeprefix("corosync-report/").rpartition("/")
                wanted = entry.isfile() and (name in _JSON_FILES or name.endswith(_CONFIGURATIONS))
                if entry.offset_data + entry.size > LARGEST_BUNDLE or (wanted and entry.size > LARGEST_MEMBER):
                    raise Failed(f"{path} is too large for a support bundle")
                if wanted and (file := archive.extractfile(entry)):
                    folders.setdefault(folder, {})[name] = file.read().decode(errors="replace")
                elif entry.isfile() and name == "events.jsonl" and (file := archive.extractfile(entry)):
                    records[folder] = _events_of(file, f"{path}: {folder}/{name}")
                elif entry.isfile() and re.fullmatch(r"system\d\d?\.log", name) and (file := archive.extractfile(entry)):
                    reader = Reader(remarks=True)
                    parts[folder][name] = reader.read(lines_of(file, name, reader.skipped))
        common = folders.pop("")
        manifest = json.loads(common["manifest.json"])
        by_folder = {
            folder: observations_of(files, records[folder], [*parts[folder].values()]) for folder, files in folders.items()
        }
        observed = by_folder[f"node-{manifest['node']}"]
        others = {node: folder for node in observed.names if node != observed.here and (folder := f"node-{node}") in records}
        if stored_survey.FILE in common:
            observed = stored_survey.restored(observed, common[stored_survey.FILE])
            logs = {folder: SystemLog([*parts[folder].values()]) for folder in others.values()}
            logs |= {folder: log for folder, own in by_folder.items() for log in (own.stored_logs or {}).values()}
            others = {
                node: folder for node, folder in others.items() if node not in {*observed.strangers, *observed.unconfigured}
            }
            observed = replace(
                observed,
                records=observed.records | {node: records[folder] for node, folder in others.items() if records[folder]},
                stored_logs={**(observed.stored_logs or {}), **{node: logs[folder] for node, folder in others.items()}},
            )
        elif manifest.get("ssh", True):
            hosts = {
                node: _with_settings(by_folder[folder], folders[folder]) for node, folder in others.items() if folder in by_folder
            }
            observed = _without_survey(_with_settings(observed, folders[f"node-{manifest['node']}"]), hosts)
    except (tarfile.TarError, zlib.error, EOFError, ValueError, KeyError, TypeError, AttributeError):
        raise Failed(f"{path} is not a bundle from corosyncctl report, or it is damaged") from None
    if not observed.names:
        raise Failed(f"{path} is from a host without a daemon or a valid configuration; see its doctor.txt")
    return observed


def _with_settings(host: Observations, files: Mapping[str, str]) -> Observations:
    """Take a node's settings from the bundle's copy of its file."""
    own, name = host.files.get(host.here), next((name for name in files if name.endswith(_CONFIGURATIONS)), None)
    if own and name and not own.errors:
        with suppress(ImportError):  # Reading a bundle does not require PyYAML.
            settings = shared_settings(name, files[name], version=True)
            return replace(host, files={host.here: own._replace(settings=settings or None)})
    return host


def _without_survey(observed: Observations, hosts: Mapping[int, Observations]) -> Observations:
    """Combine the nodes' own observations, for a bundle of 2.0.0 or earlier. It does not say which keys are equal."""
    unconfigured = {node: found for node, own in hosts.items() if (found := _unconfigured(own, observed))}
    hosts = {node: own for node, own in hosts.items() if node not in unconfigured}
    others = [own for node, own in hosts.items() if own.here == node and not _is_foreign(own, observed)]
    everyone = (observed, *others)
    views = {other.here: other.snapshot for other in others if other.snapshot}
    workloads = (each.workload for each in everyone if each.snapshot and each.snapshot.quorate)
    return replace(
        observed,
        records={node: events for each in everyone for node, events in each.records.items()},
        hung={node for each in everyone for node in each.hung},
        views=views,
        strangers={node: own.snapshot for node, own in hosts.items() if own.snapshot and node not in views},
        unconfigured={**observed.unconfigured, **unconfigured},
        workload=next((each for each in workloads if each and not each.unknown), observed.workload),
        asked=True,
        stopped={other.here for other in others if not other.snapshot and not other.hung}.union(unconfigured),
        boots={other.here: other.boot for other in others},
        uptimes={each.here: each.uptimes[each.here] for each in everyone},
        restarting=[each.here for each in everyone if each.restarting],
        files={node: own for each in everyone for node, own in each.files.items()},
        stored_logs={node: log for each in everyone for node, log in (each.stored_logs or {}).items()},
    )
