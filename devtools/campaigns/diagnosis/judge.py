"""Checks the views against the scenario's causes, and against the state that the daemons report to their clients."""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import StrEnum
from itertools import combinations
from typing import Any, Final, NamedTuple

from devtools.campaigns.diagnosis.causes import ENDS_DAEMON, Cause, Mistake, Situation, Trace
from devtools.campaigns.diagnosis.incidents import Incident
from devtools.campaigns.diagnosis.stage import Observed
from devtools.campaigns.diagnosis.views import EXPLAIN, PAGE, SCRAPE, View
from devtools.campaigns.plan import Kind

Finding = dict[str, Any]

OF_ONE_NODE: Final = re.compile(r"daemon-|config-|engine-|crash-loop|host-failed|key-not-in-force|no-carrier|address-missing")
"""These finding ids blame the nodes that they list. The others list nodes that the observer cannot reach."""
OF_REPETITION: Final = ("quarantined", "node-unstable")
NEVER_HELD: Final = ENDS_DAEMON | {Kind.PAUSE_NODE, Kind.UNPLUG, Kind.SPLIT, Mistake.CRASH_LOOP, *Situation}
"""These do not block the ring, so by default they cause no quarantine however often they strike."""
OF_HISTORY: Final = ("node-flapping", "crash-loop", "packet-loss")
"""These may outlast a fault that has struck more than once."""
READS_FILES: Final = ("doctor", "metrics", SCRAPE, PAGE)
SAME_OBSERVATIONS: Final = (("status", "quorum"), (PAGE, SCRAPE))
OF_THE_HOST: Final = ("memory", "disk", "priority", "locking", "pauses", "clock", "restart")
"""These checks of ``doctor`` judge the machine that runs the lab."""
DEPARTURES: Final = {
    Kind.KILL_NODE: ("daemon failed",),
    Kind.RESTART_NODE: ("stopped",),
    Kind.PAUSE_NODE: ("not scheduled",),
    Kind.ONE_WAY: ("network", "broken pair", "firewall"),
    **dict.fromkeys((Kind.UNPLUG, Kind.SPLIT, Kind.CUT_INBOUND, Kind.REJECT_ALL), ("network", "cut off", "firewall")),
    Mistake.MISSING_KEY: ("exited with error",),
    Situation.FENCED: ("network",),
    Situation.SWITCH_OUTAGE: ("network",),
    Situation.POWER_OUTAGE: ("host failed",),
}
"""What ``explain`` may give as the cause of a departure, in an incident whose faults have healed."""


class Verdict(StrEnum):
    WRONG = "wrong"
    CALLED_HEALTHY = "called healthy"
    FALSE_ALARM = "false alarm"
    MISSED = "cause missed"
    BAD_ADVICE = "advice failed"


class Shortcoming(NamedTuple):
    verdict: Verdict
    view: str
    detail: str


class Judge:
    """The verdicts on one run of an incident."""

    def __init__(self, incident: Incident, observed: Observed) -> None:
        self._incident, self._seen, self._causes = incident, observed, incident.causes
        self._nodes = set(incident.cluster.nodes)

    def shortcomings(self) -> list[Shortcoming]:
        found = []
        for view in self._seen.views:
            wrong = [*self._failures(view), *filter(None, (self._falsehood(view, each) for each in view.findings))]
            if not self._causes:
                found += [Shortcoming(Verdict.FALSE_ALARM, str(view), each) for each in (*wrong, *self._alarms(view))]
                continue
            found += [Shortcoming(Verdict.WRONG, str(view), each) for each in (*wrong, *self._blames(view))]
            if view.up and _ids(view) in ([], ["logged-warning"]) and (reason := self._sickness(view)):
                found.append(Shortcoming(Verdict.CALLED_HEALTHY, str(view), reason))
            if view.name == EXPLAIN:
                missed = [cause for cause in self.nameable() if not self._names(view, cause)]
                said = [f"{each['id']}: {each['summary']}" for each in view.findings] or _explained(view)
                found += [Shortcoming(Verdict.MISSED, str(view), f"{cause}; it said {said}") for cause in missed]
        return [*found, *self._disagreements(), *self._different_accounts()]

    # Statements about the daemon

    def _failures(self, view: View) -> Iterator[str]:
        if "Traceback" in view.output or (view.status or 0) not in range(4):
            yield f"it failed with status {view.status}: {view.output[-300:]}"
        state = self._seen.states.get(view.node)
        silenced = any(
            view.node in cause.nodes and not cause.healed and (cause.kind in ENDS_DAEMON or cause.kind is Kind.PAUSE_NODE)
            for cause in self._causes
        )
        if silenced and view.up and view.name != EXPLAIN:
            yield "it shows a daemon that is down or stopped as responding"
        if state is None or not self._seen.steady:
            return
        if not view.up:
            yield "it says that the daemon does not respond, but it does"
        elif view.quorate not in (None, state.quorate) or ("no-quorum" in _ids(view)) == state.quorate:
            yield f"it contradicts the daemon, which is {'quorate' if state.quorate else 'inquorate'}"
        if view.name == "status" and view.up and view.status != _health(view):
            yield f"it exits with {view.status} for {_ids(view)}"
        if (
            view.name == EXPLAIN
            and self._has_split_brain(self._nodes - self._seen.unreachable)
            and "split-brain" not in _ids(view)
        ):
            yield "it does not report that two partitions have quorum"

    def _has_split_brain(self, among: set[int]) -> bool:
        quorate = [set(state.members) for node, state in self._seen.states.items() if state.quorate and node in among]
        return any(not one & other for one, other in combinations(quorate, 2))

    def _disagreements(self) -> Iterator[Shortcoming]:
        views = {(view.node, view.name): view for view in self._seen.views if view.up}
        # The views take turns, so they must agree only while the fault's symptoms stay the same.
        steady = self._seen.steady and not any(cause.nature.restless for cause in self._causes)
        for node in self._nodes if steady else ():
            for names in SAME_OBSERVATIONS:
                one, other = (views.get((node, name)) for name in names)
                if one and other and _ids(one) != _ids(other):
                    yield Shortcoming(Verdict.WRONG, str(one), f"it has {_ids(one)}, but {other.name} has {_ids(other)}")

    def _different_accounts(self) -> Iterator[Shortcoming]:
        """All nodes read the same records, so they must explain a healed incident in the same way."""
        whole = all(set(state.members) == self._nodes for state in self._seen.states.values())
        accounts = {
            str([[each[key] for key in ("node", "cause", "confidence", "culprits", "then")] for each in _explanations(view)])
            for view in self._seen.views
            if view.name == EXPLAIN and not view.findings and whole and self._seen.steady
        }
        if len(accounts) > 1:
            yield Shortcoming(Verdict.WRONG, EXPLAIN, f"the nodes disagree: {sorted(accounts)}")

    # Findings

    def _falsehood(self, view: View, finding: Finding) -> str:
        """Why a finding is wrong; empty if it is true."""
        text = f"{finding['id']}: {finding.get('summary', '')}"
        if not self._causes:
            return text
        if finding["id"] == "logged-warning":  # It only quotes the log.
            return ""
        if (holds := self._follows_from_states(view, finding)) is not None:
            return "" if holds or not self._seen.steady else f"contradicts the daemons: {text}"
        if "summary" not in finding:  # The metrics have only ids. The page has the same findings in full.
            return ""
        for node in _subjects(finding):
            if not any(self._accounts_for(cause, finding, node) for cause in self._causes):
                if finding["certain"]:
                    return f"certain, and not true of node {node}: {text}"
                return f"no candidate is true of node {node}: {text} {finding['candidates']}"
        return ""

    def _follows_from_states(self, view: View, finding: Finding) -> bool | None:
        """Whether a finding about votes is true. None for any other finding."""
        states = self._seen.states
        match finding["id"]:
            case "no-quorum":
                return view.node not in states or not states[view.node].quorate
            case "split-brain":
                return self._has_split_brain(self._nodes)
            case "split-brain-possible":
                return view.node not in states or set(states[view.node].members) != self._nodes
            case "device-not-voting":
                voting = states.keys() == self._nodes and all(state.device_votes for state in states.values())
                return self._incident.cluster.has_device and not voting
        return None

    def _accounts_for(self, cause: Cause, finding: Finding, node: int) -> bool:
        """Return whether the cause justifies the finding for this node."""
        name, nature, observer = finding["id"], cause.nature, finding["observer"]
        if node not in self._nodes:
            return cause.kind is Mistake.NODE_LIST or (node == 0 and cause.kind is Mistake.TYPO)
        involved = node in cause.nodes or cause.kind is Kind.SPLIT or len(self._nodes) == 2
        if name in OF_REPETITION:
            return involved and nature.trace is not Trace.FILES and (name != "quarantined" or cause.kind not in NEVER_HELD)
        if cause.healed:
            repeated = sum(fault.kind is not Kind.RELOAD for fault in self._incident.faults) > 1
            if name in OF_HISTORY and repeated and cause.lies_between(observer, node):
                return name != "crash-loop" or (cause.kind is Kind.KILL_NODE and node in cause.nodes)
            whole = all(set(state.members) == self._nodes for state in self._seen.states.values())
            if whole or finding["certain"]:
                return False
            # Corosync cannot know that a node is missing because the others have quarantined it.
            candidate = nature.candidate if cause.kind in NEVER_HELD else f"quarantine|{nature.candidate}"
            return any(re.search(candidate, each) for each in finding["candidates"])
        if finding["links"] and cause.link is not None and cause.link not in {each["link"] for each in finding["links"]}:
            return False
        if OF_ONE_NODE.match(name) and finding["certain"]:
            # With only two nodes, a difference cannot be attributed to either.
            concerns = node in cause.nodes or (name == "config-differs" and len(self._nodes - self._seen.unreachable) <= 2)
        else:
            concerns = nature.restless or involved if node == observer else nature.restless or cause.lies_between(observer, node)
        if finding["certain"]:
            return concerns and name in f"{nature.names} {nature.implies}".split()
        return concerns and any(
            re.search(nature.candidate, each) or (each == "the cause above") for each in finding["candidates"]
        )

    def _blames(self, view: View) -> Iterator[str]:
        """Yield the wrong culprits, and wrong causes of healed departures, that ``explain`` reports as certain."""
        guilty = {node for cause in self._causes for node in (self._nodes if cause.kind is Kind.SPLIT else cause.nodes)}
        for each in _explanations(view):
            if each["confidence"] != "certain":
                continue
            if each["culprits"] and any(set(it.nodes) == self._nodes and it.kind in tuple(Situation) for it in self._causes):
                yield f"it blames {each['culprits']} for a fault of all nodes: {each['cause']}"
            elif len(self._nodes - self._seen.unreachable) > 2 and each["culprits"] and guilty.isdisjoint(each["culprits"]):
                yield f"it blames the innocent {each['culprits']} for node {each['node']}: {each['cause']}"
            elif self._incident.healed and not any(_tells(each, it) for it in self._causes):
                yield f"certain, and not why node {each['node']} left: {each['cause']}"

    def _alarms(self, view: View) -> Iterator[str]:
        """The checks of ``doctor`` that fail in a healthy cluster. Its warnings are advice on the layout."""
        for check in view.data.get("findings", []) if view.name == "doctor" and view.data else ():
            if check["result"] == "fail" and check["rule"] not in OF_THE_HOST:
                yield f"{check['rule']}: {check['measured']}"

    # Required findings

    def _sickness(self, view: View) -> str:
        """Describe a fault that this view is able to observe; empty if there is none."""
        state = self._seen.states.get(view.node)
        if state and self._seen.steady and set(state.members) != self._nodes:
            return f"its daemon has the members {state.members}"
        for cause in self._causes:
            own = view.node in cause.nodes
            # Corosync does not report its key, so there is nothing on the node to compare the file with.
            opaque = cause.kind is Mistake.KEY_REPLACED and view.node in self._incident.cluster.upstream
            visible = {
                Trace.MEMBERSHIP: True,
                Trace.LINKS: own or (cause.kind is Kind.CUT_LINK),
                Trace.FILES: own and view.name in READS_FILES and not opaque,
                Trace.PROBES: own and view.name == "doctor",
            }
            if visible.get(cause.trace) or (view.name == EXPLAIN and not cause.healed and cause in self.nameable()):
                return str(cause)
        return ""

    def nameable(self) -> list[Cause]:
        """The causes that ``explain --ssh`` can observe: those that leave a trace which no other cause hides."""
        if self._incident.healed:  # explain reports only the last departure.
            left = [cause for cause in self._causes if cause.kind in DEPARTURES and self._seen.departed & set(cause.nodes)]
            return left if len({cause.nodes for cause in self._causes if cause.kind in DEPARTURES}) == 1 == len(left) else []
        return [cause for cause in self._causes if cause.trace is not Trace.NONE and not self._is_hidden(cause)]

    def _is_hidden(self, cause: Cause) -> bool:
        """Return whether other causes mask this one. Path faults need two otherwise connected daemons; file faults need ssh."""
        others = [other for other in self._causes if other != cause and other.trace is Trace.MEMBERSHIP]
        reached = self._nodes - self._seen.unreachable
        if cause.trace in (Trace.FILES, Trace.COMPARISON):
            answering = reached & self._seen.states.keys()
            return cause.nodes[0] not in reached or (cause.trace is Trace.COMPARISON and len(answering) < 2)
        if cause.kind in ENDS_DAEMON or cause.kind is Kind.PAUSE_NODE:
            return cause.nodes[0] not in reached and any(other.kind not in ENDS_DAEMON for other in others)
        pairs = [cause.nodes] if cause.kind is Kind.ONE_WAY else combinations(self._nodes, 2)
        return not any(
            cause.lies_between(*pair) and reached.intersection(pair) and not any(other.lies_between(*pair) for other in others)
            for pair in pairs
        )

    def _names(self, view: View, cause: Cause) -> bool:
        """Return whether the view names the cause. If ssh cannot reach across the fault, listing it as a candidate suffices."""
        if cause.healed:
            return any(_tells(each, cause) for each in _explanations(view)) or any(
                each["id"] in (*OF_REPETITION, *OF_HISTORY) and set(each["nodes"]) & set(cause.nodes) for each in view.findings
            )
        blind = any(cause.lies_between(view.node, node) for node in self._seen.unreachable)
        return any(
            (finding["id"] in cause.nature.names.split() or (blind and not finding["certain"]))
            and (finding["id"] == "device-not-voting" or any(self._accounts_for(cause, finding, n) for n in _subjects(finding)))
            for finding in view.findings
        )


def _ids(view: View) -> list[str]:
    return sorted({each["id"] for each in view.findings})


def _health(view: View) -> int:
    return 2 if any(each["severity"] == "critical" for each in view.findings) else int(bool(view.findings))


def _subjects(finding: Finding) -> list[int]:
    """The nodes that a finding is about. A fault of an interface also lists the nodes that it cuts off."""
    if finding["id"] in ("no-carrier", "address-missing"):
        return finding["nodes"][:1]
    return finding["nodes"] or [link["node"] for link in finding["links"]] or [finding["observer"]]


def _explanations(view: View) -> list[dict[str, Any]]:
    return view.data.get("explanations", []) if view.data else []


def _explained(view: View) -> list[str]:
    return [f"node {each['node']}: {each['cause']}, {each['confidence']}" for each in _explanations(view)]


def _tells(explanation: dict[str, Any], cause: Cause) -> bool:
    if explanation["cause"] == "quarantined":
        return cause.kind not in NEVER_HELD
    if cause.kind is Situation.POWER_OUTAGE and explanation["cause"] == "daemon failed":
        return explanation["confidence"] != "certain"  # Corosync's log file has no boot id.
    return explanation["cause"] in DEPARTURES.get(cause.kind, ())
