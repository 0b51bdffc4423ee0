"""One run of the outage benchmark: a new cluster, a client and a fault. Several can run in threads."""

import os
import threading
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from bench.pacemaker import client, recipe
from bench.pacemaker.cluster import started
from bench.pacemaker.results import WINDOW, Run, megabytes_downloaded, seconds_without_service
from bench.pacemaker.scenarios import OURS, SCENARIOS, Fault
from bench.pacemaker.service import serve, start_client
from bench.programs import BenchError
from devtools.hosts.systemd import SystemdHost
from devtools.stack import pair
from devtools.stack.failover import FailoverCluster
from devtools.stack.history import now

PAUSE_WARNINGS: Final = ("was not scheduled", "Process pause detected", "Scheduling pause of")
TICK: Final = 0.05
"""Seconds between updates of a flapping port."""

_starting: Final = threading.Lock()
"""Only a cluster's start needs much CPU time, so the clusters take turns."""


def measure(name: str, daemon: str, packages: Path, logs: Path, cancelled: threading.Event) -> Run:
    """Run a scenario, and leave its logs in the empty directory ``logs``. Raises LabError or BenchError."""
    (group, fault), upstream = SCENARIOS[name], daemon != OURS
    with ExitStack() as stack:
        with _starting:
            if cancelled.is_set():
                raise BenchError("cancelled")
            cluster = stack.enter_context(started(group.members, upstream, logs, packages, group.options_of(daemon)))
            if not upstream:
                cluster.check_build()
            cluster.lab.disable_offload()
            serve(cluster, fault.reply_bytes, logs / "requests")
            if fault.downloads:
                start_client(cluster, client.DOWNLOAD_BYTES, 1.0, logs / "downloads")
            if cluster.options.recipe:
                recipe.apply(cluster, cluster.options.recipe)
        if cluster.has_device:
            # The server's wait for a lost node runs from its last heartbeat. Halfway to the next one gives the median.
            cancelled.wait((cluster.device_connected + pair.HEARTBEAT_SECONDS / 2 - now()) % pair.HEARTBEAT_SECONDS)
        host = cluster.hosts[group.struck - 1]
        if fault.inject:
            fault.inject(cluster, host)
        struck = now()
        (logs / "struck").write_text(f"{struck}\n")
        load = _watch(fault, host, struck, cancelled)
        outage = seconds_without_service(client.read_log(logs / "requests"), struck)
        fences = _fences(cluster, struck)
        struck_fenced = fences.pop(host.name, None)
        pauses = sum(each.node.logged(warning) for each in cluster.hosts for warning in PAUSE_WARNINGS)
        cluster.running()  # Fails if two hosts ran the service.
        moves = [event.time - struck for event in cluster.history().find("start") if event.time > struck]
        downloaded = megabytes_downloaded(client.read_log(logs / "downloads"), struck) if fault.downloads else None
    moved = round(moves[0], 1) if moves else None
    return Run(name, daemon, outage, struck_fenced, len(fences), pauses, round(load, 1), moved, downloaded)


def _watch(fault: Fault, host: SystemdHost, struck: float, cancelled: threading.Event) -> float:
    """Operate the host's port until the window's last request has finished, and return the highest load average."""
    load, was_unplugged = 0.0, False
    while (seconds := now() - struck) < WINDOW + client.TIMEOUT + 1:
        # A fenced host's kernel still has the floating address, so its port must stay down.
        if fault.is_unplugged and (unplugged := fault.is_unplugged(seconds) or not host.powered) != was_unplugged:
            (host.node.faults.unplug if unplugged else host.node.faults.plug)()
            was_unplugged = unplugged
        load = max(load, os.getloadavg()[0])
        if cancelled.wait(TICK):
            raise BenchError("cancelled")
    return load


def _fences(cluster: FailoverCluster, struck: float) -> dict[str, float]:
    """Return the seconds from the fault until each fenced host was first switched off."""
    return {event.host: round(event.time - struck, 1) for event in reversed(cluster.history().find("off"))}
