"""The wording of each cause of an absence: its finding, its reason, the next step and the remaining candidates."""

from __future__ import annotations

from typing import Final, NamedTuple

from corosyncctl.diagnose.history.explanation import Cause
from corosyncctl.diagnose.model.findings import STILL_DOWN
from corosyncctl.diagnose.model.remedy import CONFIG_CHECK, CONFIG_DIFF, DAEMON_LOG, Command


class Words(NamedTuple):
    """The wording of the finding for a cause. The texts are format strings."""

    id: str
    because: str
    next: str
    candidates: str = ""
    """The possible causes if the finding is uncertain, separated by semicolons."""


_TEST_START: Final = Command("corosyncd -t")
_PROCESSES: Final = Command("ps axo stat,args")
START_ALL: Final = Command("corosyncctl start --all")
OFFERED: Final = (DAEMON_LOG, CONFIG_CHECK, CONFIG_DIFF, _TEST_START, _PROCESSES, START_ALL)
"""The commands in the next steps of an absence, apart from those of a remedy."""
_LOG: Final = "See the log on {culprits} for the reason: " + DAEMON_LOG
_PORTS: Final = "the ring's UDP ports (5405 plus the link number)"
_CABLES: Final = "Check the cables, switch ports and firewall of {culprits}."
_DARK: Final = "the host is off or hung; its network, or the path between these nodes, has failed; a firewall drops its packets"
_PARTED: Final = (
    "the network has failed; a firewall drops the packets; a host is off or hung; the hosts on the other side failed or paused"
)
_INCOMPATIBLE: Final = "the two nodes use different ports, keys, transports or node lists"
_SYNC: Final = "If the file of {culprits} is the wrong one, {remedy}"
RESTARTED: Final = f"{STILL_DOWN}; a firewall, or a different port, key or node list, keeps the restarted daemon out"
UNRECORDED: Final = "the cause above; a cause that only the node's own log shows"
WORDS: Final = {
    Cause.STOPPED: Words("daemon-stopped", "it was shut down cleanly", "{remedy}"),
    Cause.LEFT: Words("daemon-down", "its daemon left the ring", _LOG, "the daemon was stopped; it exited after an error"),
    Cause.KILLED: Words(
        "daemon-killed",
        "{culprits} killed its daemon ({detail})",
        "Fix the reason, then {remedy}",
    ),
    Cause.DAEMON_FAILED: Words(
        "daemon-crashed", "its daemon crashed or was killed", _LOG, "the daemon crashed or was killed; its host was reset"
    ),
    Cause.ENDED: Words("daemon-down", "its daemon is not running", "See the log for the reason, then {remedy}"),
    Cause.START_FAILED: Words(
        "daemon-failed", "its daemon exited with an error (status {detail}{exit_reason})", _LOG + "\nFix the error, then {remedy}"
    ),
    Cause.CONFIG_VERSION: Words(
        "config-version", "its daemon exited because its config_version is older than the cluster's", _SYNC
    ),
    Cause.WAITING: Words(
        "daemon-waiting",
        "its daemon is waiting for {detail}",
        "Repair name resolution, the address or the nodelist on {culprits}; the daemon retries by itself. "
        f"Details: {_TEST_START}",
    ),
    Cause.STARTING: Words("node-joining", "its daemon is starting", "Wait a few seconds, and check again."),
    Cause.AWAITING_RESET: Words(
        "daemon-waiting",
        "its daemon has failed, and the node now waits for sbd or the watchdog to reset the host",
        "Wait for the reset, or reboot {culprits}. The other nodes count on it, and may take over its services.",
    ),
    Cause.HUNG: Words(
        "daemon-hung",
        "its daemon exists but is stopped, hung, or starved of CPU time",
        "Check the load of {culprits}, and restart the daemon if this persists. Its state: " + _PROCESSES,
        "it is stopped, hung or starved; it is Corosync, and waits for a ring that keeps re-forming",
    ),
    Cause.REFUSING: Words(
        "clients-refused",
        "its daemon is running, but accepts no connection",
        "If this persists, check the log and the space in /dev/shm.",
        "it is starting or stopping; /dev/shm is full; it has run out of file descriptors; an engine is disabled",
    ),
    Cause.HOST_FAILED: Words(
        "host-failed",
        "its host failed or was restarted",
        "Check the fencing history, the power and the kernel log of {culprits}.",
        "the host lost power or crashed; it was stalled or cut off, and fenced before it could record that; it was reset by hand",
    ),
    Cause.NOT_SCHEDULED: Words(
        "node-paused", "{culprits} was not scheduled for {detail}", "Look for a snapshot, a migration or overload on {culprits}."
    ),
    Cause.CUT_OFF: Words("network-failed", "{detail}", _CABLES),
    Cause.NETWORK: Words("network-failed", "the network between {culprits} and the others failed", _CABLES, _PARTED),
    Cause.BROKEN_PAIR: Words(
        "broken-pair",
        "{culprits} cannot reach each other, although other nodes reach both",
        "Check firewall rules, VLANs and switch ports between these two, and that each has the other in its nodelist.",
        "the path between the two is blocked; one of them was paused or restarted meanwhile; heavy packet loss",
    ),
    Cause.KEY: Words(
        "key-mismatch",
        "packets cannot be read, since the key, the cipher or the hash differs",
        "Compare crypto_cipher, crypto_hash and the key file of {culprits} with those of another node, and restart {culprits}.",
        "the key or cipher in force differs; a file was changed after the start, and the network has failed",
    ),
    Cause.NODE_LIST: Words(
        "nodelist-mismatch",
        "the node list of {culprits} differs from that of the other nodes",
        f"If it was removed from the cluster, stop its daemon. {_SYNC}",
        "its node list is outdated; this node's list is outdated",
    ),
    Cause.SETTINGS: Words("settings-mismatch", "the daemons are running, but {culprits} has a different {detail}", _SYNC),
    Cause.FIREWALL: Words(
        "firewall",
        "its daemon is running, but a firewall or heavy loss blocks the ring ({detail})",
        f"Allow {_PORTS} in both directions, on both nodes.",
        "a firewall on either host; a filter in the network between them; heavy packet loss; a wrong ARP entry or route",
    ),
    Cause.VACANT_ADDRESS: Words(
        "network-failed",
        "its packets arrive here, but no host answers for its address",
        'Run ip address on {culprits}. An IPv6 address that is marked "dadfailed" was a duplicate, and must be added again.',
        "its host cannot use the address; its port receives little or nothing",
    ),
    Cause.UNRESPONSIVE: Words(
        "node-unresponsive",
        "its host answers ping, but its daemon does not",
        f"Check that the daemon is running there, and that the firewalls allow {_PORTS}.",
        f"the daemon is down, hung or only just starting; a firewall blocks the ring; {_INCOMPATIBLE}",
    ),
    Cause.JOINING: Words(
        "node-joining",
        "{detail}",
        "Wait {join_time}, and check again.",
        "it is joining; a firewall or packet loss affects one direction; it cannot reach another member; the node lists differ",
    ),
    Cause.NOT_JOINING: Words(
        "not-joining",
        "its daemon answers on the links but does not join the ring",
        f"Check its log, and compare the configurations: {CONFIG_DIFF}",
        "the node lists differ; it cannot reach another member; the members have quarantined one of the two",
    ),
    Cause.QUARANTINED: Words(
        "quarantined",
        "{culprits} was quarantined, because {detail}",
        "Check the log of {culprits}, and run corosyncctl doctor there.",
    ),
    Cause.SILENCE: Words(
        "node-silent",
        "it stopped responding (host, power, cable or firewall)",
        "Check that the host is up, then its network.",
        f"{_DARK}; the daemon has crashed or hung",
    ),
    Cause.UNKNOWN: Words(
        "node-missing",
        "nothing has been received from it, and no departure is recorded",
        f"Check that the host is up, and that its daemon is running with the same file: {CONFIG_DIFF}",
        f"its daemon is not running; {_DARK}; {_INCOMPATIBLE}",
    ),
}
IN_THE_PAST: Final = {
    Cause.ENDED: Words(
        "daemon-down",
        "its run ended without a record",
        "Check whether {culprits} booted at that time (last -x reboot), and its system log.",
        "the host was reset or fenced; the daemon crashed or was killed; lines are missing from the log",
    ),
    Cause.SILENCE: WORDS[Cause.SILENCE]._replace(
        because="it stopped responding",
        next="Read the last lines that {culprits} logged, and the event log of its management controller or hypervisor.",
        candidates="the host failed, hung or was reset; its network failed, or a firewall blocked it; its daemon died or hung",
    ),
    Cause.UNKNOWN: Words("node-missing", "the logs do not show why", "", "a shutdown; a failure of the host, daemon or network"),
}
"""The wording of a departure where it differs from that of a present absence."""
PORT_CLOSED: Final = Words(
    "node-silent",
    "its daemon stopped responding, and its host reported the port as closed",
    _LOG,
    "its daemon crashed or was killed; a firewall on its host rejected the packets",
)
SEEN_TO_LEAVE: Final = Words(
    "node-missing",
    "it was last seen in the ring at {detail}, and only the logs show why it left",
    "Check that the host is up, then its daemon and its network.",
    f"its daemon was stopped or has crashed; {_DARK}",
)
AWAY_SINCE: Final = SEEN_TO_LEAVE._replace(
    because="{here} last saw it leave at {detail} ({outdated_cause}), but has been away since"
)
