"""Recognises *remarks*: the few lines of other programs that bear on an incident.

Most are only quoted. The diagnosis interprets those about fencing, a boot, the death of the daemon, and a node's name.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from corosyncctl.logs.lazy_pattern import LazyPattern

BOOTED: Final = "host_booted"
_TARGET: Final = r"'?(?P<target>\w(?:[\w.-]{0,253}\w)?)'?"
_ACTION: Final = r"['(]?(?:reboot|off|poweroff)[')]?"
_OPERATION: Final = rf"Operation {_ACTION} (?:of|targeting) {_TARGET} (?:(?:by|on) \S+ )?for \S+(?: at \S+)?(?: \(merged\))?: "
_TEXTS: Final = {
    r"pacemaker[\w.-]*|stonith-ng|stonithd|crmd|pengine|lrmd": (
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
        ("fence_detail", r"Self-fencing |Waiting \d+s for \S+ to self-fence|Node \S+ is unclean but|Injecting manual confirm"),
        # One device's success is not yet that of the fence, which may need several.
        ("fence_detail", rf"Operation {_ACTION} \[\d+\] .* returned|Stonith/shutdown of (?:node )?\S+ (?:was )?not"),
        ("resource_trouble", r"Result of stop operation for \S+ on \S+ (?!ok|0 )|Unexpected result .* for stop of"),
        ("resource_trouble", r"Processing failed (?:op )?(?:stop|monitor)|Connection to the CPG API failed"),
        ("host_trouble", r"High CPU load detected"),
    ),
    r"sbd(?:\.service)?": (
        ("self_fence", r"Rebooting system|requested a reset|Received command (?:reset|off|crashdump) from"),
        ("fence_detail", r"Writing (?:reset|off) to node slot|Majority of devices lost|Latency: No liveness"),
        ("fence_detail", r"Servant \S+ is outdated|health check: UNHEALTHY|Quorum lost|Connected to corosync but requires"),
    ),
    r"watchdog-mux(?:\.service)?": (
        ("self_fence", r"watchdog expired"),
        ("fence_detail", r"watchdog is about to expire|did not stop watchdog|exit watchdog-mux with active"),
    ),
    r"pve-ha-[cl]rm(?:\.service)?": (
        ("peer_state", rf"node {_TARGET}: state changed from 'online' => '(?P<state>unknown)'"),
        ("fence_requested", rf"node {_TARGET}: state changed from 'unknown' => 'fence'"),
        ("fence_done", rf"fencing: acknowledged - got agent lock for node {_TARGET}"),
        ("fence_detail", r"status change \w+ => lost_|loop take too long"),
    ),
    r"dlm_controld": (("fence_detail", r"fence (?:request|result) |tell corosync to remove"),),
    r"corosync-qdevice(?:\.service)?": (("network_trouble", r"Server didn't send echo|Connect timeout|Can't connect to qnetd"),),
    r"systemd(?:-logind)?|init\.scope": (
        ("daemon_died", r"corosync\.service: [Mm]ain process exited, code=(?:killed|dumped)"),
        ("host_stopping", r"System is (?:rebooting|powering down)|Power key pressed"),
    ),
    r"kernel": (
        (BOOTED, r"Linux version \d|Command line: "),
        ("daemon_died", r"Killed process \d+ \(corosync\)|corosync\[\d+\]:? (?:segfault|general protection)"),
        ("self_fence", r"Initiating system reboot"),
        ("network_trouble", r"Link (?:is )?[Dd](?:own|OWN)|link (?:status definitely )?down|now running without any active"),
        ("network_trouble", r"Detected (?:Hardware|Tx) Unit Hang|NETDEV WATCHDOG|Reset adapter"),
        ("host_trouble", r"Out of memory|soft lockup|hard LOCKUP|blocked for more than|Kernel panic|BUG: |Trigger a crash"),
        ("host_trouble", r"self-detected stall|detected stalls|\[Hardware Error\]|watchdog did not stop"),
    ),
}
"""The names and patterns of the remarks, by program. The first match wins, and its groups become the remark's fields."""
NAMES: Final = frozenset(name for texts in _TEXTS.values() for name, _ in texts)
PROGRAMS: Final = "|".join(_TEXTS)
_LEAD: Final = r" *+(?:[^ =\n]++ ++){0,9}?"
"""What may precede a pattern: a level, a function, a device or the kernel's own timestamp, but no firewall's NAME=value."""
_ANY: Final = {
    program: _LEAD * (not program.startswith("systemd"))
    + re.sub(r"\(\?P<\w+>", "(?:", f"(?:{'|'.join(pattern for _, pattern in texts)})")
    for program, texts in _TEXTS.items()
}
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


def recognise(program: str, text: str) -> tuple[str, dict[str, str]] | None:
    """Return the name and the fields of a remark; None for any other message."""
    if family := _family(program):
        any_, patterns = _PATTERNS[family]
        for name, pattern in patterns if any_.match(text) else ():
            if match := pattern.match(text):
                return name, {field: value.strip() for field, value in match.groupdict().items() if value}
    return None
