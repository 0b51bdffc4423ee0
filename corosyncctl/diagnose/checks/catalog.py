"""The checks of ``corosyncctl doctor``. Each docstring is the reasoning that ``doctor RULE`` prints.

If the diagnosis has already found a problem that a check covers, the finding is reported and the check is skipped. Otherwise the
check reports what it measured and warns of potential problems.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from corosyncctl.cluster.quarantine import UNSTABLE_FAULTS
from corosyncctl.cluster.snapshot import ObservedLink, ObservedNode, retransmit_share
from corosyncctl.cluster.verdict import verdict
from corosyncctl.diagnose.analysis.links import UNDISCOVERED_MTU
from corosyncctl.diagnose.checks.installation import file_format, fips, restart, selinux, version
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.checks.quorum_device import device
from corosyncctl.diagnose.checks.readiness import boot, failover, fencing, software
from corosyncctl.diagnose.checks.result import NO_DAEMON, Result
from corosyncctl.diagnose.checks.scheduling import locking, pauses, priority
from corosyncctl.diagnose.checks.stack import resources, sbd, unfinished
from corosyncctl.diagnose.checks.timers import FENCING_SECONDS, TOKEN_AND_CONSENSUS, consensus, timeouts, token
from corosyncctl.diagnose.collect.retransmits import LOST_SHARE, WATCH_SECONDS, are_many
from corosyncctl.diagnose.model.findings import IDS, Severity
from corosyncctl.tool import listed, printable
from corosyncd.icmap.runtime_keys import RELOAD_REPORTS

SLOW_ROUND_TRIP, TOO_SLOW_ROUND_TRIP = 0.005, 0.010
SMALL_CLUSTER: Final = 3
DOUBTFUL_BONDS: Final = ("round-robin", "xor", "transmit load balancing", "adaptive load balancing")
LITTLE_MEMORY, TOO_LITTLE_MEMORY = 64 << 20, 32 << 20
LITTLE_DISK, TOO_LITTLE_DISK = 16 << 20, 1 << 20


class Rule(NamedTuple):
    """A check, with its limits and their source."""

    check: Callable[[HostMeasurements], Result]
    limit: str
    source: str


def _links(measured: HostMeasurements) -> list[tuple[ObservedNode, ObservedLink]]:
    snapshot = measured.snapshot
    return [(node, link) for node in snapshot.nodes if node.id != snapshot.node for link in node.links] if snapshot else []


def _highest(measured: HostMeasurements, key: str) -> int:
    """Return the higher of a setting's values in the file and in force; 0 if it is not set."""
    values = (str(settings.get(key)) for settings in (measured.written, measured.running))
    return max((int(value) for value in values if value.isdecimal()), default=0)


def cluster(measured: HostMeasurements) -> Result:
    """Clients such as Pacemaker stop their services in a partition without quorum.

    A failed node or a stalled ring is a problem. A stopped node, a link that is down or a quorum device that does not vote is a
    warning, since the next failure may cost quorum.
    """
    snapshot = measured.snapshot
    cause = next((each for each in measured.findings if each.nodes or each.links), None)
    if cause and (snapshot is None or snapshot.problems()):
        text = "; ".join(snapshot.problems()) if snapshot else "no daemon is responding on this host"
        return Result(min(cause.severity, Severity.FAIL), text, f"See the check {IDS[cause.id]}.")
    return Result(Severity.PASS, verdict(snapshot)) if snapshot else NO_DAEMON


def quarantine(measured: HostMeasurements) -> Result:
    """A node that blocks the ring is kept out until it passes the health check, which leaves the cluster a node short.

    An unstable node is admitted, and each of its faults stalls the others until it is repaired or taken out.
    """
    if measured.snapshot is None:
        return NO_DAEMON
    if not measured.snapshot.corosyncd:
        return Result(Severity.SKIP, "Corosync does not know whether other members have quarantined a node")
    return Result(Severity.PASS, "no node is quarantined or unstable")


def hold_down(measured: HostMeasurements) -> Result:
    """totem.quarantine_hold delays the return of a node that has dropped out repeatedly, even once it is repaired.

    Meanwhile the node has no quorum. With fencing, a watchdog or another node then resets a host that could have rejoined.
    """
    if measured.unknown and measured.snapshot is None:
        return Result(Severity.SKIP, measured.unknown)
    hold = _highest(measured, "totem.quarantine_hold")
    flags = (each.get("totem.quarantine", each.get("totem.extensions")) for each in (measured.written, measured.running) if each)
    if not hold or all(flag == "no" for flag in flags):
        return Result(Severity.PASS, "a repaired node returns immediately")
    text = f"totem.quarantine_hold can keep a repaired node out for {hold / 1000:g} s"
    fencers = list(measured.relying_on_fencing)
    if measured.fencing_watchdog or "pmxcfs" in measured.needing_corosync_conf:  # HA can be enabled at any time.
        fencers.append("Proxmox HA")
    if fencing := listed(fencers, 4):
        advice = "Remove totem.quarantine_hold on every node, then reload."
        return Result(Severity.WARN, f"{text}, during which {fencing} may fence it", advice)
    return Result(Severity.PASS, f"{text}; no fencing software is installed")


def configuration(measured: HostMeasurements) -> Result:
    """If the file has an error, the daemon keeps running, but fails at its next restart.

    Likewise, a setting that was edited but not reloaded takes effect unexpectedly at the next restart.
    """
    if measured.unknown:
        return Result(Severity.SKIP, measured.unknown)
    for node in measured.snapshot.nodes if measured.snapshot else ():
        if measured.running.get(f"{RELOAD_REPORTS}{node.id}.status") == "refused" and node.member:
            return Result(Severity.WARN, f"{printable(node.name)} refused the last reload", "Correct its file, then reload.")
    if measured.warnings:
        return Result(Severity.WARN, measured.warnings[0], "corosyncctl config check lists all problems.")
    return Result(Severity.PASS, f"{measured.file} is valid" + (", and in effect" if measured.snapshot else ""))


def network(measured: HostMeasurements) -> Result:
    """The token visits the nodes in turn, so each message waits for several network hops."""
    mute = {peer.address for peer in measured.peers or () if peer.round_trip is None}
    if dead := [(node, link) for node, link in _links(measured) if not link.connected and link.address in mute]:
        text = f"no reply to ping or on the ring from {listed(f'{node.name} ({link.address})' for node, link in dead)}"
        return Result(Severity.WARN, text, "See the other findings for the cause.")
    if not measured.peers:
        return _without_peers(measured)
    times = [(peer.round_trip, peer.name) for peer in measured.peers if peer.round_trip is not None]
    silent = ", ".join(dict.fromkeys(peer.name for peer in measured.peers if peer.round_trip is None))
    if not times:
        return Result(Severity.SKIP, f"no ping reply from {silent}")
    seconds, name = max(times)
    text = f"round trip {seconds * 1000:.2f} ms at most ({name})" + (f"; no ping reply from {silent}" if silent else "")
    advice = "Use a network without slow or busy links between the nodes; a cluster should not span distant sites."
    if seconds > TOO_SLOW_ROUND_TRIP and measured.node_count > SMALL_CLUSTER:
        return Result(Severity.FAIL, text, advice)
    if seconds > SLOW_ROUND_TRIP:
        return Result(Severity.WARN, text, advice)
    return Result(Severity.SKIP if silent else Severity.PASS, text)


def addresses(measured: HostMeasurements) -> Result:
    """A second host with a node's address, such as a clone, receives some of that node's traffic and destabilises the ring."""
    if measured.network.duplicates is None:
        return Result(Severity.SKIP, "ARP probes need a running daemon, root, IPv4 and Ethernet")
    return Result(Severity.PASS, "no address is claimed twice on its segment")


def path_mtu(measured: HostMeasurements) -> Result:
    """If a switch or a tunnel drops large packets, the token circulates but messages are lost.

    With udpu and udp, frames are up to totem.netmtu bytes long. knet adapts to the path, but the ring stalls until it has.
    """
    if measured.transport == "knet":
        return _knet_mtu(measured)
    if measured.unknown:
        return Result(Severity.SKIP, measured.unknown)
    if not measured.peers:
        return _without_peers(measured)
    if blocked := [peer.name for peer in measured.peers if peer.long_passes is False]:
        advice = "Correct the MTU of the interfaces and switches along the path, or lower totem.netmtu on every node."
        return Result(Severity.FAIL, f"pings of totem.netmtu bytes, unlike small ones, cannot reach {listed(blocked)}", advice)
    if untested := [peer.name for peer in measured.peers if not peer.long_passes]:
        return Result(Severity.SKIP, f"ping could not test the path to {listed(untested)}")
    return Result(Severity.PASS, "datagrams of totem.netmtu bytes pass")


def _knet_mtu(measured: HostMeasurements) -> Result:
    if measured.snapshot is None:
        return NO_DAEMON
    if measured.snapshot.stalled:
        return Result(Severity.SKIP, "the ring is stalled, so knet's last measurement may be outdated")
    links = _links(measured)
    if unmeasured := [node.name for node, link in links if not link.connected or 0 < (link.mtu or 0) <= UNDISCOVERED_MTU]:
        return Result(Severity.SKIP, f"not measured on every link to {listed(unmeasured)}")
    smallest = min((link.mtu for _, link in links if link.mtu), default=0)
    if not smallest:
        return Result(Severity.SKIP, "knet reports no path MTU") if links else _without_peers(measured)
    return Result(Severity.PASS, f"knet sends up to {smallest} bytes of payload per packet")


def _without_peers(measured: HostMeasurements) -> Result:
    if measured.peers is None:
        return Result(Severity.SKIP, "ping is not installed", "Install iputils-ping (or iputils).")
    return Result(Severity.SKIP, measured.unknown) if measured.unknown else Result(Severity.PASS, "there is no other node")


def bonds(measured: HostMeasurements) -> Result:
    """A bond helps only if it detects a dead port within the token timeout, and keeps frames in order.

    By default, the kernel does not monitor the ports. With the LACP rate slow, a dead port is detected after 90 s. Modes that
    spread one connection over several interfaces reorder frames, or need support from the switch.
    """
    if measured.unknown or measured.bonds is None:
        return Result(Severity.SKIP, measured.unknown or "no interface has this node's address")
    for bond in measured.bonds:
        if bond.lacp_rate == "slow":
            text = f"{bond.name}: LACP rate is slow: a dead port is detected after 90 s"
            return Result(Severity.WARN, text, "Set the rate to fast on this host and on the switch.")
        if any(word in bond.mode for word in DOUBTFUL_BONDS):
            return Result(Severity.WARN, f"{bond.name}: the mode is {bond.mode}", "Use active-backup or LACP (802.3ad).")
        if bond.detection_ms is None:
            return Result(Severity.SKIP, f"{bond.name}: the kernel does not report how it monitors the ports")
        if not 0 < bond.detection_ms < measured.token * 1000:
            when = f"detected only after {bond.detection_ms} ms" if bond.detection_ms else "never detected: there is no monitor"
            return Result(
                Severity.WARN, f"{bond.name}: a dead port is {when}", "Set the bond's miimon to 100, without a downdelay."
            )
    monitors = "; ".join(f"{bond.name}: its monitor detects a dead port within {bond.detection_ms} ms" for bond in measured.bonds)
    return Result(Severity.PASS, monitors or "the ring uses no bond")


def clock(measured: HostMeasurements) -> Result:
    """The ring does not need synchronised clocks, but comparing the logs of several nodes does."""
    if measured.clock_kept:
        return Result(Severity.PASS, "synchronised")
    return Result(Severity.WARN, "the clock is not synchronised", "Run chrony or systemd-timesyncd.")


def firewall(measured: HostMeasurements) -> Result:
    """A node cannot join a ring if its traffic is blocked in either direction."""
    explained = any(each.nodes and (not each.candidates or each.id == "duplicate-address") for each in measured.findings)
    if measured.statistics.get("stats.srp.firewall_enabled_or_nic_failure") and not explained:
        text = "the daemon has repeatedly failed to form a ring"
        return Result(Severity.FAIL, text, "Allow the ring's UDP port (5405 by default) in both directions, on every node.")
    working = {link.number for _, link in _links(measured) if link.connected}  # Rules that were not read may admit the cluster.
    if (zone := measured.closed_zone) and not (working and all(link.number in working for _, link in _links(measured))):
        advice = f"firewall-cmd --permanent --zone={zone} --add-service=high-availability && firewall-cmd --reload"
        return Result(Severity.WARN, f"firewalld's zone {zone} may block cluster traffic", advice)
    if measured.snapshot is None:
        return NO_DAEMON
    if untested := [node.name for node, link in _links(measured) if not link.connected]:
        return Result(Severity.SKIP, f"cannot tell while links to {listed(untested)} are down")
    return Result(
        Severity.PASS, "every link carries traffic in both directions" if _links(measured) else "there is no other node"
    )


def memory(measured: HostMeasurements) -> Result:
    """Each client connection needs about 3 MB in /dev/shm. If it is full, clients cannot connect."""
    text = f"{measured.shared_memory >> 20} MiB of /dev/shm are free"
    advice = "Free some space, or enlarge it: mount -o remount,size=512M /dev/shm"
    return _free_space(measured.shared_memory, LITTLE_MEMORY, TOO_LITTLE_MEMORY, text, advice)


def disk(measured: HostMeasurements) -> Result:
    """The state directory holds the ring id and the flight record. If its disk is full, the daemon cannot restart.

    With a full log disk the daemon keeps running, but its log stops.
    """
    if measured.log_disk and measured.log_disk[0] < min(LITTLE_DISK, LITTLE_DISK if measured.disk is None else measured.disk):
        free, folder = measured.log_disk
        text = f"{free >> 20} MiB are free for the log in {printable(folder)}"
        return _free_space(free, LITTLE_DISK, TOO_LITTLE_DISK, text, "Free some space on that disk: log messages are being lost.")
    if measured.disk is None:
        return Result(Severity.SKIP, "the state directory is not known, or does not exist")
    text = f"{measured.disk >> 20} MiB are free for the daemon's state"
    advice = "Free some space on the disk of system.state_dir (/var/lib/corosync by default)."
    return _free_space(measured.disk, LITTLE_DISK, TOO_LITTLE_DISK, text, advice)


def _free_space(free: int, little: int, too_little: int, text: str, advice: str) -> Result:
    if free >= little:
        return Result(Severity.PASS, text)
    return Result(Severity.FAIL if free < too_little else Severity.WARN, text, advice)


def log(measured: HostMeasurements) -> Result:
    """The daemon warns of conditions that no other check looks for, such as a flood of packets or a failed reload."""
    if measured.snapshot is None:
        return NO_DAEMON
    if not measured.has_record:
        return Result(Severity.SKIP, "there is no flight record or log to read")
    return Result(Severity.PASS, "no other warning in the last ten minutes")


def losses(measured: HostMeasurements) -> Result:
    """Lost frames are retransmitted. Frequent retransmits slow down the cluster, and can break the ring.

    The totals include faults that ended long ago, so this warns only if they still rise during 5 s of test messages.
    """
    snapshot = measured.snapshot
    if snapshot is None or snapshot.frames_sent is None or snapshot.frames_resent is None:
        return Result(Severity.SKIP, "no daemon is responding" if snapshot is None else "the daemon does not count them")
    text = f"{retransmit_share(snapshot.frames_resent, snapshot.frames_sent)} frames were retransmitted"
    if measured.new_frames is None:
        return Result(Severity.SKIP, f"{text}, and the daemon then stopped responding")
    if are_many(snapshot):
        resent, sent = measured.new_frames
        text += f" since the daemon started, and {retransmit_share(resent, sent)} in the last {WATCH_SECONDS:.0f} s"
        if resent > LOST_SHARE * max(sent, 0):
            advice = (
                "Look for errors and drops on the interfaces (ip -s link) and in full receive buffers (nstat UdpRcvbufErrors)."
            )
            return Result(Severity.WARN, text, advice)
    if snapshot.stalled or any(each.id == "ring-unstable" for each in measured.findings):
        return Result(Severity.SKIP, "the retransmit count is unreliable while the ring is stalled or unstable")
    return Result(Severity.PASS, text)


def encryption(measured: HostMeasurements) -> Result:
    """Without encryption, anyone with access to the ring's network can read all messages, and stop every node with one packet."""
    if measured.unclear_encryption:
        return Result(Severity.WARN, "corosyncd would not start with this file", measured.unclear_encryption)
    if measured.unknown:
        return Result(Severity.SKIP, measured.unknown)
    if measured.encrypted and measured.running and _runs_unencrypted(measured):
        return Result(
            Severity.WARN, "the file asks for encryption, but the running ring has none", "See the check configuration."
        )
    if measured.encrypted:
        return Result(Severity.PASS, "the ring's packets are encrypted")
    advice = "Use the transport knet with crypto_cipher and crypto_hash, or an isolated network."
    return Result(Severity.WARN, f"the ring's packets are not encrypted ({measured.transport})", advice)


def _runs_unencrypted(measured: HostMeasurements) -> bool:
    """Return whether the settings in force are known to leave the packets in the clear."""
    keys = ("totem.crypto_hash", "totem.crypto_cipher", "totem.secauth")
    had_none = all(measured.running.get(key, "none") in ("none", "off") for key in keys) and any(
        key in measured.written for key in keys
    )
    return had_none or measured.running.get("totem.transport") in ("udp", "udpu")


def confinement(measured: HostMeasurements) -> Result:
    """Confinement limits what a client gains by exploiting an engine. A node also works without it."""
    if measured.snapshot is None:
        return NO_DAEMON
    active = dict.fromkeys(name for each in measured.confinement for name in each.active)
    missing = {name: reason for each in measured.confinement for name, reason in each.missing.items()}
    if not active and not missing:
        return Result(Severity.PASS, "off (system.confinement)" if measured.confinement else "this daemon has none")
    unconfined = [each.process for each in measured.confinement if not each.active]
    text = f"in force: {listed(active) or 'nothing'}" + (f"; unconfined: {listed(unconfined)}" if unconfined else "")
    lacking = listed(f"{name} ({reason})" for name, reason in missing.items())
    return Result(Severity.PASS, text, suggestion=f"The kernel or container does not allow {lacking}." if missing else "")


RULES: Final = {
    "cluster": Rule(cluster, "quorum; messages are delivered; every node and link is up", "votequorum(5)"),
    "resources": Rule(resources, "no fence keeps failing; every resource that should run has a node", "crm_mon(8)"),
    "failover": Rule(failover, "without any one node: quorum, a fence, and a node for each resource", "crm_simulate(8)"),
    "fencing": Rule(fencing, "each device for another node replies within stonith-timeout", "pacemaker-fenced(7)"),
    "software": Rule(software, "what would move here has its agent, unit and program", "crm_resource(8), --validate"),
    "boot": Rule(boot, "all nodes start the same services at boot", "systemctl(1), is-enabled"),
    "quarantine": Rule(
        quarantine, f"warning from {UNSTABLE_FAULTS} recent faults, failure while quarantined", "corosync.yaml(5)"
    ),
    "hold-down": Rule(
        hold_down, "none where Pacemaker, sbd, DLM or Proxmox VE is installed", "corosync.yaml(5), quarantine_hold"
    ),
    "configuration": Rule(configuration, "no error, no warning, and in effect", "corosync.conf(5)"),
    "format": Rule(file_format, "corosync.conf where pcs, crmsh or pmxcfs is installed", "pcs(8), crm(8), pmxcfs(8)"),
    "version": Rule(version, "the installed daemon and libraries are the ones that are running", "corosyncd(8)"),
    "restart": Rule(restart, "no automatic restart where sbd, Pacemaker or DLM is installed", "corosyncd(8); sbd.service"),
    "unfinished": Rule(unfinished, "no restart has been left halfway", "corosyncctl(8), restart"),
    "device": Rule(device, "with two nodes, a heuristic that passes; with more, not lms", "corosync-qdevice(8)"),
    "sbd": Rule(sbd, "the watchdog rules of the manual's page Guarantees", "sbd(8); sbd 1.5, src/sbd-cluster.c"),
    "timeouts": Rule(
        timeouts,
        f"warning from {TOKEN_AND_CONSENSUS:.0f} s with the default timers, "
        f"failure from {FENCING_SECONDS:.0f} s where Proxmox HA is active",
        "pve-ha-manager, src/watchdog-mux.c; pve-cluster, debian/changelog 9.1.0",
    ),
    "token": Rule(
        token, "none; a short timeout is a choice, whose cost is shown", "https://github.com/corosync/corosync/pull/600"
    ),
    "consensus": Rule(consensus, "none; a short timeout is a choice, whose cost is shown", "corosync.conf(5), consensus"),
    "network": Rule(
        network,
        f"warning above {SLOW_ROUND_TRIP * 1000:.0f} ms, failure above {TOO_SLOW_ROUND_TRIP * 1000:.0f} ms with more than "
        f"{SMALL_CLUSTER} nodes",
        "Proxmox VE Administration Guide, Cluster Manager, Network Requirements",
    ),
    "addresses": Rule(addresses, "one network card answers for each address", "RFC 5227"),
    "path-mtu": Rule(
        path_mtu, "packets of the interface's MTU (knet) or of totem.netmtu pass unfragmented", "corosync.conf(5), netmtu"
    ),
    "bonds": Rule(
        bonds,
        "a monitor that is faster than the token timeout; not the LACP rate slow; none of balance-rr, -xor, -tlb and -alb",
        "Proxmox VE Administration Guide, Cluster Manager, Corosync Over Bonds",
    ),
    "clock": Rule(clock, "the kernel reports it as synchronised", "adjtimex(2)"),
    "firewall": Rule(
        firewall, "rings form; each link works or is open in firewalld", "cmap_keys(8), firewall_enabled_or_nic_failure"
    ),
    "memory": Rule(
        memory,
        f"warning below {LITTLE_MEMORY >> 20} MiB, failure below {TOO_LITTLE_MEMORY >> 20} MiB, which is ten connections",
        "https://github.com/corosync/corosync/issues/358",
    ),
    "disk": Rule(
        disk,
        f"warning below {LITTLE_DISK >> 20} MiB, failure below {TOO_LITTLE_DISK >> 20} MiB, which two flight records may take",
        "corosyncd(8), exit status 21",
    ),
    "priority": Rule(priority, "real-time priority is available if configured", "https://github.com/corosync/corosync/pull/648"),
    "locking": Rule(locking, "the daemon's memory is locked", "mlockall(2)"),
    "pauses": Rule(pauses, "none in 24 h", "cmap_keys(8), stats.schedmiss"),
    "losses": Rule(
        losses, f"warning above {LOST_SHARE:.0%} of the frames, both in total and now", "cmap_keys(8), stats.srp.mcast_retx"
    ),
    "log": Rule(log, "no recent warning that no other check covers", "corosyncctl events"),
    "encryption": Rule(encryption, "every packet is encrypted", "corosync.conf(5), crypto_cipher"),
    "fips": Rule(fips, "the crypto library follows the host's FIPS mode", "fips_module(7ssl)"),
    "selinux": Rule(selinux, "the daemon runs in the cluster's domain", "Fedora's selinux-policy, rhcs.fc"),
    "confinement": Rule(confinement, "none; for information only", "landlock(7), seccomp(2), capabilities(7)"),
}
"""Every rule, in the order in which the findings are shown."""
