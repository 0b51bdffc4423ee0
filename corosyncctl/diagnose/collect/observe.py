"""Observes this host: quickly for ``status``, or thoroughly. Modules that are slow to load are imported on demand."""

from __future__ import annotations

import os
import re
import socket
import sys
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from coroipc.errors import CorosyncError, LibraryError, TimedOut
from corosyncctl.cluster import restart_record
from corosyncctl.cluster.flight_record import ASK_SECONDS, state_directory
from corosyncctl.cluster.handshakes import listen
from corosyncctl.cluster.node_list import setting
from corosyncctl.cluster.pacemaker_presence import PACEMAKER_CIB, is_pacemaker_client, members_with_pacemaker, runs_pacemaker
from corosyncctl.cluster.prediction import voting_values
from corosyncctl.cluster.snapshot import NOT_RESPONDED, Hung, Snapshot, take_probed, time_limit
from corosyncctl.cluster.unconfigured import Outline
from corosyncctl.cluster.uptime import uptime
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.collect.events import events_in, recent, recorded, supersedes
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.guard.facts import Dependents
from corosyncctl.host import quorum_users
from corosyncctl.tool import UNREACHABLE, Failed, printable
from corosyncd import DEFAULT_STATE_DIRECTORY
from libcmap import Cmap

if TYPE_CHECKING:
    from corosyncctl.pacemaker.workload import Workload

PROBED_NODES: Final = 4
"""``status`` probes the network for at most this many suspect nodes, and otherwise leaves that to ``explain``."""


def of_snapshot(snapshot: Snapshot, events: list[Event]) -> Observations:
    """Build the diagnosis input from a snapshot and the node's flight record, without sending any packets."""
    names = {node.id: node.name for node in snapshot.nodes}
    addresses = {node.id: node.links[0].address for node in snapshot.nodes if node.links}
    records = {snapshot.node: events} if events else {}
    services = _services(device=bool(snapshot.device_host)) if snapshot.missing else ()
    return Observations(snapshot.node, names, snapshot, records, addresses=addresses, probed=False, services=services)


def _services(*, device: bool) -> tuple[str, ...]:
    """Return the services that stop with the daemon, but that its unit does not start."""
    from corosyncctl.cluster.programs import may_have_pacemaker_cluster

    needed = {"corosync-qdevice": device, "pacemaker": may_have_pacemaker_cluster()}
    return tuple(service for service, is_needed in needed.items() if is_needed)


def quickly(config: str = "") -> Observations:
    """Ask the daemon, and probe the network only if a few nodes are missing or have a link down. Raises CorosyncError."""
    try:
        snapshot = take_probed()
    except (LibraryError, TimedOut, Hung) as error:
        return _with_restart(without_daemon(config, hung=not isinstance(error, LibraryError)), config)
    observed = of_snapshot(snapshot, recent(state_directory()) if snapshot.corosyncd else [])
    observed = _with_restart(observed, config or snapshot.config_file)
    observed = _with_own_example(_with_surroundings(observed, snapshot), config)
    doubtful = [node for node in snapshot.nodes if not node.member or not all(link.connected for link in node.links)]
    observed = _probed(observed, snapshot) if 0 < len(doubtful) <= PROBED_NODES else observed
    return read_pacemaker(snapshot, patient=False).added_to(with_guard_facts(observed))


class PacemakerReading(NamedTuple):
    """What this host knows of Pacemaker. See the fields of ``Observations``."""

    workload: Workload | None = None
    pacemakers: Collection[int] | None = ()
    is_stopped: bool = False
    may_have_resources: bool = False
    reader_failure: str = ""

    def added_to(self, observed: Observations) -> Observations:
        """Return the observations with this reading."""
        stopped = [observed.here] if self.is_stopped else []
        observed = replace(observed, workload=self.workload, may_have_resources=self.may_have_resources)
        return replace(observed, pacemakers=self.pacemakers, stopped_pacemakers=stopped, reader_failure=self.reader_failure)


def read_pacemaker(snapshot: Snapshot, *, patient: bool = False, may_ask: bool = True) -> PacemakerReading:
    """Return Pacemaker's resources. If it does not run on this host, find out whether it should, and where it does.

    Root asks Pacemaker. Other users get what the background reader has left, and ask only if they may and it has nothing.
    """
    if runs_pacemaker():
        from corosyncctl.pacemaker import publication

        found = publication.read(snapshot)
        if not may_ask or (os.geteuid() and not (found.workload.unknown and is_pacemaker_client())):
            return PacemakerReading(found.workload, reader_failure=found.failure)
        from corosyncctl.host import dependents
        from corosyncctl.pacemaker import reader

        workload = dependents.workload(found, reader.PATIENT_SECONDS if patient else reader.ASK_SECONDS)
        return PacemakerReading(workload, reader_failure=found.failure)
    if os.environ.get("COROSYNC_INSTANCE"):
        return PacemakerReading()
    is_stopped = may_have_resources = False
    folder = os.path.dirname(PACEMAKER_CIB)
    if os.path.isdir(os.path.dirname(folder)):
        from corosyncctl.pacemaker import stored_cib

        is_stopped, may_have_resources = stored_cib.is_unserved(ASK_SECONDS), stored_cib.may_have_resources()
    return PacemakerReading(None, members_with_pacemaker(ASK_SECONDS), is_stopped, may_have_resources)


def with_guard_facts(observed: Observations) -> Observations:
    """Add what the guard needs to judge the loss of a node, apart from Pacemaker. Raises CorosyncError."""
    with Cmap(timeout=ASK_SECONDS) as cmap:
        observed = replace(observed, voting=voting_values(cmap))
    is_changing = restart_record.is_command_running(observed.snapshot.config_file if observed.snapshot else "")
    return replace(observed, dependents=Dependents() if runs_pacemaker() else quorum_users.read(), is_changing=is_changing)


def thoroughly(config: str = "") -> Observations:
    """Probe the network, read the whole record, and compare the files with the daemon. Raises CorosyncError."""
    from corosyncctl.diagnose.collect.files import files_of, host_facts
    from corosyncd.config import source
    from corosyncd.config.load import load

    try:
        snapshot = take_probed()
    except (LibraryError, TimedOut, Hung) as error:
        return _with_restart(without_daemon(config, hung=not isinstance(error, LibraryError), thorough=True), config)
    observed = _with_restart(_probed(of_snapshot(snapshot, []), snapshot), config or snapshot.config_file)
    observed = _with_own_example(_with_surroundings(observed, snapshot), config)
    if snapshot.corosyncd:
        events = _record(state_directory())
    else:  # The daemon is Corosync, so any flight record is left over from an earlier corosyncd.
        with Cmap() as cmap:
            events = _log(partial(setting, cmap))
    loaded = load(source.specified(config) or snapshot.config_file, hint=str(observed.here), host=host_facts(snapshot))
    files = files_of(loaded, snapshot)
    observed = read_pacemaker(snapshot, patient=True).added_to(
        with_guard_facts(replace(observed, uptimes={observed.here: uptime()}))
    )
    return replace(
        observed, records={observed.here: events} if events else {}, files={observed.here: files} if files else {}, loaded=loaded
    )


def _record(folder: str) -> list[Event]:
    """Return the whole flight record, or nothing if it cannot be read. The daemon's state is worth reporting without it."""
    try:
        return recorded(folder)
    except (OSError, Failed) as error:
        print(printable(f"corosyncctl: the flight record was not read: {error}"), file=sys.stderr)
        return []


def _with_restart(observed: Observations, config: str) -> Observations:
    return replace(observed, restarting=[observed.here]) if restart_record.is_pending(config) else observed


def _with_own_example(observed: Observations, config: str) -> Observations:
    """Note if this host has only an example, or no configuration at all."""
    view = observed.snapshot
    running = Outline.of_snapshot(view) if view else None
    if observed.hung or (running and (running.nodes > 1 or not running.is_example)):
        return observed
    from corosyncctl.diagnose.collect.unconfigured import this_host

    found = this_host(config or (view.config_file if view else ""), running)
    return replace(observed, unconfigured={observed.here: found}) if found else observed


def _probed(observed: Observations, snapshot: Snapshot) -> Observations:
    """Watch the links and probe the network, in parallel, since each takes a few seconds."""
    from concurrent.futures import ThreadPoolExecutor

    from corosyncctl.diagnose.collect.network import survey

    with ThreadPoolExecutor(1) as pool:
        network = pool.submit(survey, snapshot)
        later = listen(snapshot)
    return replace(observed, snapshot=later, network=network.result(), probed=True)


def _with_surroundings(observed: Observations, snapshot: Snapshot) -> Observations:
    """In a troubled cluster, find out whether the ring needs multicast, and whether the quorum device is reachable."""
    if snapshot.missing or snapshot.stalled:
        with suppress(CorosyncError, Hung), time_limit(ASK_SECONDS), Cmap() as cmap:
            observed = replace(observed, multicast=setting(cmap, "totem.transport") == "udp")
    if any(node.device == "not voting" for node in snapshot.nodes) and not os.environ.get("COROSYNC_INSTANCE"):
        from corosyncctl.cluster.programs import output_of

        state = re.search(r"^State:\s*(.*\S)", output_of(("corosync-qdevice-tool", "-s"), ASK_SECONDS) or "", re.MULTILINE)
        observed = replace(observed, device_connected=state[1] == "Connected" if state else None)
    return observed


def _log(value_of: Callable[[str], object]) -> list[Event]:
    """Read the log file that these settings name. Without one, use the journal or syslog, unless an instance is selected."""
    from corosyncctl.logs.hosts import fetch
    from corosyncctl.ssh import Ssh, TargetHost

    usable = value_of("logging.to_logfile") == "yes" and value_of("logging.timestamp") != "off"
    file = str(value_of("logging.logfile") or "") if usable else ""
    if not file and os.environ.get("COROSYNC_INSTANCE"):
        return []
    (log,) = fetch(Ssh(), [TargetHost("this host", local=True)], file).values()
    return [] if isinstance(log, str) else events_in([log])


def without_daemon(config: str, *, hung: bool = False, thorough: bool = False) -> Observations:
    """Build the diagnosis input from the configuration and the flight record.

    The local node's id is 0 if the file does not identify it.
    """
    from corosyncctl.diagnose.collect.files import files_of, host_facts
    from corosyncd.config.defaults import default_text
    from corosyncd.config.load import load

    loaded = load(config, starting=True, host=host_facts(None))
    here = loaded.local.node_id if loaded.local else 0
    names = {node.node_id: printable(node.name) or f"node {node.node_id}" for node in loaded.nodes}
    names.setdefault(here, socket.gethostname())
    pid_file = Path(loaded.settings.get("run_dir") or default_text("system.run_dir"), "corosync.pid")
    was_running = _is_locked(pid_file)  # An exit after the record has been read would otherwise look like a crash.
    events = (_record if thorough else recent)(loaded.settings.get("state_dir") or DEFAULT_STATE_DIRECTORY)
    if thorough and supersedes(logged := _log({key: value.python() for key, value in loaded.keys}.get), events):
        events = logged
    files = files_of(loaded, None)
    observed = Observations(
        here,
        names,
        None,
        {here: events} if events else {},
        hung={here} if hung else set(),
        addresses={node.node_id: next(iter(node.links.values()), "") for node in loaded.nodes},
        files={here: files} if files else {},
        uptimes={here: uptime()},
        process=(was_running or _is_locked(pid_file)) if loaded.settings else None,
        process_started=_modified(pid_file),
        services=_services(device=any(key == "quorum.device.net.host" for key, _ in loaded.keys)),
    )
    return _with_own_example(observed, config)


def _is_locked(pid_file: Path) -> bool | None:
    """Test the lock without taking it. Return None if the file cannot be opened, since the daemon may use another path."""
    try:
        with pid_file.open("rb") as file:
            try:
                os.lockf(file.fileno(), os.F_TEST, 0)
            except (BlockingIOError, PermissionError):
                return True
    except OSError:
        return None
    return False


def _modified(file: Path) -> datetime | None:
    try:
        return datetime.fromtimestamp(file.stat().st_mtime).astimezone()
    except OSError:
        return None


def fail_without_daemon(observed: Observations) -> NoReturn:
    """Raise Failed with the diagnosis, for a command that needs the daemon."""
    instance = os.environ.get("COROSYNC_INSTANCE")
    daemon = f"no daemon for instance {instance}" if instance else "no cluster daemon"
    lines = [line for each in diagnose(observed).findings for line in each.lines()]
    # A caller over ssh uses the last line to distinguish a hung daemon from a stopped one.
    lines = [*lines, NOT_RESPONDED] if observed.hung else lines
    raise Failed("\n".join([f"{daemon} is responding on this host", *lines]), UNREACHABLE)
