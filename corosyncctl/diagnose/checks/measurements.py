"""Collects the facts about this host and its daemon that ``corosyncctl doctor`` checks. It changes nothing.

Sources: proc(5), adjtimex(2), ping(8), firewall-cmd(1), the kernel's Documentation/networking/bonding.rst.
"""

from __future__ import annotations

import ctypes
import os
import re
import socket
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from corosyncctl.agent import portable
from corosyncctl.cluster import programs, versions
from corosyncctl.cluster.confinement import Confinement, confinement
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.cluster.units import Dependent, restarting_dependents
from corosyncctl.diagnose.analysis import failover, logged
from corosyncctl.diagnose.analysis.diagnosis import diagnose
from corosyncctl.diagnose.collect import daemon_process, hardening, quorum_device, readiness, restart_policy, retransmits
from corosyncctl.diagnose.collect.daemon_process import DaemonProcess
from corosyncctl.diagnose.collect.network import ping_all
from corosyncctl.diagnose.collect.observe import thoroughly
from corosyncctl.diagnose.collect.readiness import Readiness
from corosyncctl.diagnose.collect.unit_settings import UnitSetting, first_enabled
from corosyncctl.diagnose.model.findings import Finding
from corosyncctl.diagnose.model.observations import Network, Observations, Peer
from corosyncctl.guard.facts import Dependents
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.host import dependents
from corosyncctl.pacemaker.workload import Workload
from corosyncctl.tool import printable
from corosyncd import DEFAULT_TRANSPORT
from corosyncd.config import source
from corosyncd.config.addresses import interface_of
from corosyncd.config.defaults import default_text
from corosyncd.config.load import load
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.ring_parameters import derive
from corosyncd.log.settings import from_keys
from libcmap import Cmap, Map, Plain

MAP_PREFIXES: Final = ("config.", "resources.", "runtime.", "uidgid.", "logging.", "nodelist.", "quorum.", "system.", "totem.")
"""The prefixes of the daemon's own keys. Application keys are omitted, since they may hold anything."""
_COUNTERS: Final = ("stats.srp.", "stats.totem.", "stats.schedmiss.", "stats.daemon.")
_TIME_ERROR: Final = 5
"""The return value of adjtimex(2) if the clock is not synchronised."""


class Bond(NamedTuple):
    """A bonded interface that carries one of the ring's addresses."""

    name: str
    mode: str
    """The kernel's description of the mode, for example ``IEEE 802.3ad Dynamic link aggregation``."""
    lacp_rate: str
    """``slow`` or ``fast``; "" in other modes."""
    detection_ms: int | None = None
    """How long the bond's monitor can take to notice a dead port; 0 without a monitor, and None if that was not read."""


@dataclass(frozen=True, slots=True)
class HostMeasurements:
    """The input of the checks. The defaults describe a healthy host, so that a test specifies only what is wrong."""

    snapshot: Snapshot | None = None
    """The daemon's snapshot; None if no daemon responds, in which case ``running`` and ``statistics`` are empty."""
    running: Mapping[str, Plain] = field(default_factory=dict)
    statistics: Mapping[str, Plain] = field(default_factory=dict)
    file: str = source.DEFAULT_FILES[0]
    written: Mapping[str, Plain] = field(default_factory=dict)
    """The file's keys, as a daemon would put them into its map."""
    unknown: str = ""
    """Why the file's settings are not known; empty if they are."""
    warnings: tuple[str, ...] = ()
    """The file's warnings, except the one about missing encryption."""
    transport: str = DEFAULT_TRANSPORT
    encrypted: bool = True
    unclear_encryption: str = ""
    """Why the file does not tell whether to encrypt."""
    node_count: int = 3
    token: float = 3.65
    consensus: float = 4.38
    """The timeouts in seconds, taken from the running daemon or, if there is none, from the file."""
    peers: tuple[Peer, ...] | None = ()
    """The ping results; None if ping is not installed."""
    bonds: tuple[Bond, ...] | None = ()
    """None if the ring's interfaces were not found."""
    clock_kept: bool = True
    """Whether the host's clock is synchronised."""
    closed_zone: str = ""
    """The firewalld zone of a ring interface, if that zone blocks cluster traffic."""
    shared_memory: int = 1 << 30
    """Free bytes of /dev/shm."""
    disk: int | None = 1 << 30
    """Free bytes in the state directory; None if that is not known."""
    log_disk: tuple[int, str] | None = None
    """Free bytes and name of the fullest log directory."""
    fencing_watchdog: bool = False
    """Whether Proxmox resets this host when its HA services lose quorum."""
    restart: UnitSetting | None = None
    """The setting that makes the init system restart a failed daemon, if any."""
    has_service: bool = True
    """Whether an init system has a service for the daemon."""
    installed: str | None = None
    """The name and version of the daemon that a restart would start."""
    restarting_dependents: tuple[Dependent, ...] = ()
    """The running units whose restart also starts a failed daemon."""
    relying_on_fencing: tuple[str, ...] = ()
    """The installed software that relies on fencing, such as Pacemaker."""
    needing_corosync_conf: tuple[str, ...] = ()
    """The installed software that needs corosync.conf, such as pcs."""
    process: DaemonProcess | None = None
    """The daemon's main process; None if it is not known."""
    fips: bool = False
    """Whether the host is in FIPS mode."""
    library_obeys_fips: bool | None = None
    selinux_enforces: bool | None = None
    """False if SELinux is permissive, and None if it is disabled."""
    no_new_privileges: UnitSetting | None = None
    """The unit's NoNewPrivileges, if it is on and SELinux is enabled."""
    confinement: tuple[Confinement, ...] = ()
    """The confinement of the daemon's processes; empty for Corosync."""
    now: float = 0.0
    """Seconds since the epoch."""
    findings: tuple[Finding, ...] = ()
    new_frames: tuple[int, int] | None = (0, 0)
    """The frames retransmitted and sent while ``doctor`` watched. It does so only if the totals are high."""
    has_record: bool = True
    """Whether the daemon's flight record or log was read."""
    device: quorum_device.Device | None = None
    """None if the cluster has no quorum device, or no daemon responds."""
    network: Network = Network(duplicates={})  # noqa: RUF009  # It is immutable.
    dependents: Dependents = field(default_factory=Dependents)
    workload: Workload | None = None
    """None unless Pacemaker runs on this host."""
    losses: tuple[NodeLoss, ...] = ()
    """What the loss of each node would do, as ``status`` predicts it."""
    readiness: Readiness = Readiness()  # noqa: RUF009  # It is immutable.
    at_boot: Mapping[str, bool] | None = field(default_factory=dict)
    """Whether each service of the cluster starts at boot; None if the init system did not reply."""


def gather(path: str = "", observed: Observations | None = None) -> HostMeasurements:
    """Inspect this host and query its daemon. ``path`` is the configuration file, by default the daemon's.

    Raises CorosyncError if a running daemon cannot be queried.
    """
    observed = observed or thoroughly(path)
    snapshot = observed.snapshot
    path = source.specified(path) or (snapshot.config_file if snapshot else "")
    known = _from_maps() if snapshot else {}
    running = known.get("running", {})
    loaded = observed.loaded or load(path, host=portable.host_facts())
    known |= _without_file(observed, running) if loaded.errors else _from_file(loaded, observed)
    for name in ("token", "consensus"):
        if isinstance(value := running.get(f"runtime.config.totem.{name}"), int):
            known[name] = value / 1000
    found = diagnose(observed).findings
    run_dir = str(running.get("system.run_dir") or default_text("system.run_dir"))
    above, losses = dependents.read(), tuple(failover.losses(observed))
    return HostMeasurements(
        snapshot=snapshot,
        file=source.choose(path)[0],
        written={name: value.python() for name, value in loaded.keys},
        warnings=tuple(str(each) for each in loaded.warnings if each.key != "totem.crypto_cipher"),
        unclear_encryption=loaded.unclear_encryption,
        clock_kept=ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(512)) != _TIME_ERROR,
        shared_memory=_free("/dev/shm") or 0,
        fencing_watchdog=above.proxmox_ha,
        dependents=above,
        workload=observed.workload,
        losses=losses,
        readiness=readiness.examine(snapshot, losses),
        at_boot=readiness.at_boot(has_device=any(key == "quorum.device.model" for key, _ in loaded.keys)),
        restart=restart_policy.find(),
        has_service=restart_policy.has_service(),
        installed=versions.installed(observed.snapshot),
        restarting_dependents=restarting_dependents(),
        relying_on_fencing=programs.relying_on_fencing(),
        needing_corosync_conf=programs.needing_corosync_conf(),
        process=daemon_process.inspect(Path(run_dir)) if snapshot else None,
        fips=(fips := hardening.in_fips_mode()),
        library_obeys_fips=hardening.library_obeys_fips() if fips else None,
        selinux_enforces=(enforces := hardening.selinux_enforces()),
        no_new_privileges=None if enforces is None else first_enabled("NoNewPrivileges"),
        now=time.time(),
        findings=(*found, *logged.warnings(observed, found)),
        new_frames=retransmits.watch(snapshot) if snapshot and retransmits.are_many(snapshot) else (0, 0),
        has_record=observed.here in observed.records,
        device=quorum_device.inspect(running, snapshot) if snapshot else None,
        network=observed.network,
        **known,
    )


def _from_file(loaded: LoadedConfiguration, observed: Observations) -> dict[str, Any]:
    settings = loaded.settings
    times = derive(settings["totem"], settings["node_count"]).published
    interfaces = list(_interfaces(loaded))
    return {
        "transport": settings["transport"],
        "encrypted": settings["knet"] is not None and settings["knet"]["hash"] != "none",
        "node_count": settings["node_count"],
        "token": times["token"] / 1000,
        "consensus": times["consensus"] / 1000,
        "peers": observed.network.peers if observed.network.peers and settings["knet"] else ping(loaded),
        "log_disk": _log_disk(loaded),
        "bonds": tuple(_bonds(interfaces)) if interfaces else None,
        "closed_zone": closed_zone(interfaces, settings["port"]),
        "disk": _free(settings["state_dir"]),
    }


def _without_file(observed: Observations, running: Mapping[str, Plain]) -> dict[str, Any]:
    return {
        "unknown": "the configuration has errors"
        if observed.here in observed.files
        else "this user may not inspect the daemon's files",
        "transport": str(running.get("totem.transport", DEFAULT_TRANSPORT)),
        "node_count": len(observed.names),
        "peers": observed.network.peers or (),
        "disk": None,
    }


def _from_maps() -> dict[str, Any]:
    with Cmap() as cmap, Cmap(Map.STATS) as statistics:
        return {
            "running": {key: value.value for prefix in sorted(MAP_PREFIXES) for key, value in cmap.items(prefix)},
            "statistics": {key: value.value for prefix in _COUNTERS for key, value in statistics.items(prefix)},
            "confinement": tuple(confinement(statistics)),
        }


def _free(folder: str) -> int | None:
    try:
        room = os.statvfs(folder)
    except OSError:
        return None
    return room.f_bavail * room.f_frsize


def _log_disk(loaded: LoadedConfiguration) -> tuple[int, str] | None:
    log, _ = from_keys(loaded.keys, loaded.settings["log_dir"])
    folders = {os.path.dirname(own.logfile) for own in (log.base, *log.subsystems.values()) if own.to_logfile and own.logfile}
    folders |= {"/var/log"} if log.to_syslog else set()
    return min(((free, folder) for folder in folders if (free := _free(folder)) is not None), default=None)


# Network checks


def ping(loaded: LoadedConfiguration) -> tuple[Peer, ...] | None:
    """Ping every address of every other node. Return None if ping is not installed."""
    if loaded.local is None:
        return None
    mtu = 0 if loaded.settings["knet"] is not None else loaded.settings["totem"].get("netmtu") or 1500
    others = [(printable(node.name) or f"node {node.node_id}", node) for node in loaded.nodes if node != loaded.local]
    return ping_all([(name, address, mtu) for name, node in others for address in node.links.values()])


def _interfaces(loaded: LoadedConfiguration) -> Iterator[str]:
    """Yield the interfaces that have this node's addresses."""
    for address in loaded.local.links.values() if loaded.local else ():
        if number := interface_of(address):
            yield socket.if_indextoname(number)


def _bonds(interfaces: Iterable[str]) -> Iterator[Bond]:
    """Yield the bonds among these interfaces, including those beneath a bridge or a VLAN."""
    waiting, seen = list(interfaces), set[str]()
    while waiting:
        name = waiting.pop()
        if name in seen:
            continue
        seen.add(name)
        waiting += [path.name.removeprefix("lower_") for path in Path("/sys/class/net", name).glob("lower_*")]
        description = Path("/proc/self/net/bonding", name)
        with suppress(OSError):
            yield read_bond(name, description.read_text())


def read_bond(name: str, description: str) -> Bond:
    """Parse a file in /proc/net/bonding."""
    values = {
        key.strip(): value.strip() for key, colon, value in (line.partition(":") for line in description.splitlines()) if colon
    }
    numbers = {key: int(value) for key, value in values.items() if value.isdecimal()}
    detection = numbers.get("MII Polling Interval (ms)")
    if detection:
        detection += numbers.get("Down Delay (ms)", 0)
    elif interval := numbers.get("ARP Polling Interval (ms)"):
        detection = interval * (numbers.get("ARP Missed Max", 2) + 1)
    return Bond(name, values.get("Bonding Mode", ""), values.get("LACP rate", ""), detection)


def closed_zone(interfaces: Iterable[str], port: int) -> str:
    """Return the first firewalld zone of these interfaces that is closed, as are the zones of all sources; "" if none is."""
    if _firewalld("--state") != "running":
        return ""
    by_source = re.findall(r"^(\S+).*\n(?: .*\n)*? +sources: \S", _firewalld("--get-active-zones"), re.MULTILINE)
    zones = (_firewalld(f"--get-zone-of-interface={each}") or _firewalld("--get-default-zone") for each in interfaces)
    return next((zone for zone in zones if all(_is_closed(each, port) for each in (zone, *by_source))), "")


def _is_closed(zone: str, port: int) -> bool:
    ask, wanted = partial(_firewalld, f"--zone={zone}"), ("--query-service=high-availability", f"--query-port={port}/udp")
    is_trusted = ask("--permanent", "--get-target") == "ACCEPT"
    return not is_trusted and all(ask(query) == "no" for query in wanted) and "accept" not in ask("--list-rich-rules")


def _firewalld(*words: str) -> str:
    return (programs.output_of(["firewall-cmd", *words], check=False) or "").strip()  # The answer "no" has status 1.
