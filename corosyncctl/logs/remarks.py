"""Recognises *remarks*: the few lines of other programs that bear on an incident.

Most are only quoted. The diagnosis interprets those about fencing, a boot, the death of the daemon, and a node's name.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from corosyncctl.logs.lazy_pattern import LazyPattern

BOOTED: Final = "host_booted"
LAST_LINE: Final = "host_last_line"
"""One of a host's last lines before a boot, by any program."""
LAST_LINES_QUOTED: Final = 3
DYING_LINE: Final = "daemon_last_line"
RETRANSMITS: Final = "ring_trouble"
"""These two are copies of the daemon's own lines that its flight record lacks."""
HEURISTIC_FAILED: Final = "heuristic_failed"
LINK_REPAIRED: Final = "network_repaired"
KERNEL_BOOT: Final = r"Linux version \d|Command line: "
_TARGET: Final = r"'?(?P<target>\w(?:[\w.-]{0,253}\w)?)'?"
_ACTION: Final = r"['(]?(?:reboot|off|poweroff)[')]?"
_OPERATION: Final = rf"Operation {_ACTION} (?:of|targeting) {_TARGET} (?:(?:by|on) \S+ )?for \S+(?: at \S+)?(?: \(merged\))?: "
_PACEMAKER: Final = r"pacemaker[\w.-]*|stonith-ng|stonithd|crmd|pengine|lrmd"
_TEXTS: Final = {
    _PACEMAKER: (
        ("fence_scheduled", rf"(?:Cluster node|Node) {_TARGET} will be fenced(?::| because| ) ?(?P<reason>[^|]*)"),
        ("fence_scheduled", rf"Fence {_ACTION} {_TARGET} '(?P<reason>[^']*)'"),
        ("fence_scheduled", rf"Scheduling [Nn]ode {_TARGET} for (?:STONITH|fencing)"),
        ("fence_requested", rf"Client (?P<client>[\w-]+)\S* wants to fence {_ACTION} {_TARGET}"),
        ("fence_requested", rf"Requesting (?:peer )?fencing {_ACTION} (?:of|targeting) (?:node )?{_TARGET}"),
        ("fence_requested", rf"Executing {_ACTION} fencing operation \(\d+\) on {_TARGET}"),
        ("fence_requested", rf"Initiating remote operation {_ACTION} for {_TARGET}"),
        ("fence_done", rf"Peer {_TARGET} was terminated {_ACTION}"),
        ("fence_done", rf"{_OPERATION}OK"),
        ("fence_done", r"We were alleged?ly just fenced"),
        ("fence_failed", rf"Peer {_TARGET} was not terminated {_ACTION}"),
        ("fence_failed", rf"{_OPERATION}(?!Result arrived)\w\w"),
        ("peer_state", rf"Node {_TARGET}\[(?P<id>\d{{1,10}})\] - state is now (?P<state>lost|member)"),
        ("peer_state", rf"Node {_TARGET} state is now (?P<state>lost|member)(?:\W+nodeid=(?P<id>\d{{1,10}}))?"),
        ("fence_detail", r"Self-fencing |Waiting \d\S* for \S+ to self-fence|Node \S+ is unclean but"),
        ("fence_detail", r"Injecting manual confirm|Received manual confirmation"),
        ("self_fence", r"Panicking the system|Signall?ing sbd\S* (?:\S+ )?to panic"),
        # One device's success is not yet that of the fence, which may need several.
        ("fence_detail", rf"Operation {_ACTION} \[\d+\] .* returned"),
        ("fence_detail", r"Stonith/shutdown of (?:node )?\S+ (?:was )?not|Fencing/shutdown of (?:node )?\S+ (?:was )?not"),
        ("resource_trouble", r"Result of stop operation for \S+ on \S+ (?!ok|OK|0 |Cancelled)\w\w"),
        ("resource_trouble", r"Result of (?:monitor|demote) operation for \S+ on \S+ (?:Timed [Oo]ut|[Ee]rror)"),
        ("resource_trouble", r"Unexpected result .* for (?:stop|monitor|start|promote|demote) of"),
        ("resource_trouble", r"Processing failed (?:op )?(?:stop|monitor)|Connection to the CPG API failed"),
        ("host_trouble", r"High CPU load detected"),
    ),
    r"sbd(?:\.service)?": (
        ("self_fence", r"Rebooting system|requested a (?:reset|shutoff|crashdump)|Received command (?:reset|off|crashdump) from"),
        ("fence_detail", r"Writing (?:reset|off) to node slot"),
        ("watchdog_trouble", r"Majority of devices lost|Latency: No liveness"),
        ("watchdog_trouble", r"Servant \S+ is outdated|health check: UNHEALTHY|Quorum lost|Connected to corosync but requires"),
    ),
    r"watchdog-mux(?:\.service)?": (
        ("self_fence", r"watchdog expired|did not stop watchdog"),
        ("fence_detail", r"watchdog is about to expire|exit watchdog-mux with active"),
    ),
    r"pve-ha-[cl]rm(?:\.service)?": (
        ("peer_state", rf"node {_TARGET}: state changed from 'online' => '(?P<state>unknown)'"),
        ("fence_requested", rf"node {_TARGET}: state changed from 'unknown' => 'fence'"),
        ("fence_done", rf"fencing: acknowledged - got agent lock for node {_TARGET}"),
        ("watchdog_trouble", r"status change \w+ => lost_|loop (?:take|took) too long"),
    ),
    r"dlm_controld": (("fence_detail", r"fence (?:request|result) |tell corosync to remove"),),
    r"corosync-qdevice(?:\.service)?": (
        ("network_trouble", r"Server didn't send echo|Connect timeout|Can't connect to qnetd"),
        (HEURISTIC_FAILED, r"process (?P<heuristic>[\w-]{1,200}) (?:finished with (?:non zero )?status|killed by signal)"),
    ),
    r"systemd(?:-logind)?|init\.scope": (
        ("daemon_died", r"corosync\.service: [Mm]ain process exited, code=(?:killed|dumped)"),
        ("host_stopping", r"System is (?:rebooting|powering down|halting)|Power key pressed|Shutting down\."),
        ("host_stopping", r"The system will (?:reboot|power off|halt) now|Stopped target (?:\S+ - )?Multi-User"),
    ),
    r"init": (("host_stopping", r"Switching to runlevel: [06]"),),
    r"kernel": (
        (BOOTED, KERNEL_BOOT),
        ("daemon_died", r"Killed process \d+ \(corosync\)|corosync\[\d+\]:? (?:segfault|general protection)"),
        ("self_fence", r"Initiating system reboot"),
        ("network_trouble", r"Link (?:is )?[Dd](?:own|OWN)|link (?<!SATA link )(?:status definitely )?down"),
        (LINK_REPAIRED, r"Link (?:is )?U[pP]\b|link (?<!SATA link )(?:status definitely )?up\b"),
        ("network_trouble", r"now running without any active"),
        ("network_trouble", r"Detected (?:Hardware|Tx) Unit Hang|NETDEV WATCHDOG|Reset adapter"),
        ("host_trouble", r"Out of memory|soft lockup|hard LOCKUP|blocked for more than|Kernel panic|BUG: |Trigger a crash"),
        ("host_trouble", r"self-detected stall|detected stalls|\[Hardware Error\]|watchdog did not stop"),
    ),
}
"""The names and patterns of the remarks, by program. The first match wins, and its groups become the remark's fields."""
NAMES: Final = frozenset(name for texts in _TEXTS.values() for name, _ in texts) | {LAST_LINE, DYING_LINE, RETRANSMITS}
PROGRAMS: Final = "|".join(_TEXTS)
_ALSO_OF_THE_CLUSTER: Final = ("corosync", "cib", "attrd", "crm", "stonith", "fence", "pmxcfs")
_LEAD: Final = r"[ \t]*+(?:[^ \t=\n]++[ \t]++){0,9}?"
"""What may precede a pattern: a level, a function, a device or the kernel's own timestamp, but no firewall's NAME=value."""
_ANY: Final = {
    program: ("" if program.startswith("systemd") else _LEAD)
    + re.sub(r"\(\?P<\w+>", "(?:", f"(?:{'|'.join(pattern for _, pattern in texts)})")
    for program, texts in _TEXTS.items()
}
OF_PACEMAKER: Final = f"{_LEAD}(?=[A-Z]){_ANY[_PACEMAKER].removeprefix(_LEAD)}"
"""The pattern of the text of any remark by Pacemaker. All begin with a capital, which rejects most words cheaply."""
_INITIALS: Final = "".join(f"[{''.join(sorted({name[place] for name in PROGRAMS.split('|')}))}]" for place in range(3))
_TAGGED: Final = "|".join(f"(?:{name})[][0-9]*+: {text}" for name, text in reversed(_ANY.items()))
TAGGED: Final = f"(?={_INITIALS})(?:corosync|{_TAGGED})"
"""The pattern of Corosync's syslog tag, or of a remark with its tag. The lookahead rejects most others cheaply."""
_PATTERNS: Final = {
    program: (LazyPattern(_ANY[program]), [(name, LazyPattern(f"{_LEAD}(?:{pattern})")) for name, pattern in texts])
    for program, texts in _TEXTS.items()
}


@lru_cache(256)
def _family(program: str) -> str:
    return next((each for each in _TEXTS if re.fullmatch(each, program)), "")


def is_unrelated(program: str) -> bool:
    """Return whether a program has no part in the cluster, so that a log with its lines was not filtered for the cluster."""
    return not _family(program) and not program.startswith(_ALSO_OF_THE_CLUSTER)


def recognise(program: str, text: str) -> tuple[str, dict[str, str]] | None:
    """Return the name and the fields of a remark; None for any other message."""
    if family := _family(program):
        any_, patterns = _PATTERNS[family]
        for name, pattern in patterns if any_.match(text) else ():
            if match := pattern.match(text):
                return name, {field: value.strip() for field, value in match.groupdict().items() if value}
    return None
