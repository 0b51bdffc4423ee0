"""The enumeration leaves out no kind of fault, no node and no default."""

import inspect
from collections import defaultdict
from pathlib import Path

from bench.baseline import WORLDS
from corosynclab import Lab, faults
from corosyncsim.cluster import Cluster
from corosyncsim.injection.injector import Injector
from corosyncsim.plan import listing
from corosyncsim.plan.faults import draw
from corosyncsim.services.service_faults import with_services
from devtools.campaigns.compare.build import Build
from devtools.campaigns.compare.ring import UNENCRYPTED, settings
from devtools.campaigns.compare.scenario import INTERRUPTS, Ring
from devtools.campaigns.compare.single_faults import FAULTS, scenarios
from devtools.campaigns.compare.staging import wrong_list
from devtools.campaigns.plan import Kind

# Each table gives the enumerated fault that stages a kind.
SIMULATOR = {
    "crash": "crash",
    "crash in a step": "crash-busy",
    "crash and lose storage": "state-lost",
    "leave": "restart",
    "rolling restart": "rolling-restart",
    "pause": "pause",
    "slow": "starvation",
    "clock jump": "freeze-brief",
    "force gather": "gather",
    "host down": "power-off",
    "socket rebuilt": "reject-brief",
    "partition": "split",
    "isolate": "partition",
    "one-way cut": "one-way",
    "cut": "broken-path",
    "size limit": "blackhole-in",
    "mute": "tokens-lost",
    "storm": "storm",
    "firewall rejects": "reject-path",
    "loss": "heavy-loss",
    "reuse knet sequences": "loss",
    "reload of a wrong node list": "list-missing",
    "kill an engine": "votequorum-crash",
    "kill an engine in a frame": "cpg-crash",
    "kill an engine after its events": "cpg-crash",
    "stall an engine": "cpg-hang",
    "stall programs": "client-hang",
    "pause a machine": "freeze",
    "reload": "reload",
    "rotate the key": "new-key",
    "stream": "client-stream",
    "cut off qnetd": "device-cut",
}
BASELINE = {
    "delay": "far-loss-40",
    "rate limit": "rate-limit",
    "half heard": "half-heard",
    "multicast outage": "multicast-outage",
}
"""The simulator's faults that real daemons meet in ``bench.baseline`` instead."""
LAB = {
    "crash": "crash",
    "kill": "client-crash",
    "pause": "pause",
    "freeze": "freeze",
    "overload": "overload",
    "power_off": "power-off",
    "drop": "loss",
    "drop_large": "blackhole-in",
    "block": "one-way",
    "mute": "mute",
    "rule": "tokens-lost",
    "rule_for": "blackhole-out",
    "unplug": "unplug",
    "partition": "partition",
    "cut": "partition",
    "separate": "broken-path",
    "degrade": "heavy-loss",
}


def public_functions(*owners):
    members = (member for owner in owners for member in inspect.getmembers(owner, inspect.isfunction))
    return [(name, function.__annotations__) for name, function in members if not name.startswith("_")]


def test_every_fault_of_the_simulator_is_enumerated():
    injector = Injector(Cluster(with_services(draw(1, (3, 3), 1))))
    assert set(injector._handlers) == {*SIMULATOR, *BASELINE}
    assert set(BASELINE.values()) <= set(WORLDS)
    assert set(SIMULATOR.values()) <= set(FAULTS)
    assert {each.detail for each in FAULTS.values() if each.kind is Kind.WRONG_LIST} == set(listing.KINDS)


def test_every_fault_of_the_lab_is_enumerated():
    functions = public_functions(faults, faults.Faults, Lab)
    assert {name for name, types in functions if types.get("return") == "ActiveFault"} == set(LAB)
    assert set(LAB.values()) <= set(FAULTS)
    assert {fault.kind for each in scenarios() for fault in each.faults} == set(Kind)


def test_every_fault_strikes_every_node_of_both_clusters():
    struck = defaultdict(set)
    for each in scenarios():
        assert each.rings() == [Ring.UPSTREAM, Ring.COROSYNCD, Ring.MIXED]
        struck[each.name.partition(".")[0]].add((each.cluster.has_device, each.faults[0].nodes[0]))
    three, device = {(False, 1), (False, 2), (False, 3)}, {(True, 1), (True, 2)}
    exceptions = dict.fromkeys(("broken-path", "list-others-swapped", "newcomer"), three)
    exceptions |= dict.fromkeys(("split", "device-cut", "device-hang"), device)
    assert struck == dict.fromkeys(FAULTS, three | device) | exceptions


def test_every_long_interruption_also_runs_with_fencing():
    long = {each.faults for each in scenarios() if each.faults[0].kind in INTERRUPTS and each.keeps_away(each.faults[0])}
    assert set() < long < {each.faults for each in scenarios() if each.fencing}


def test_single_faults_run_with_the_default_settings():
    build = Build(Path(), {"token": 1}, Path(), Path())
    for each in scenarios():
        assert settings(each, Ring.COROSYNCD, build) == {"totem": UNENCRYPTED if each.name.startswith("tokens-lost") else {}}


def test_each_mistake_gives_a_different_nodelist():
    right = [{"nodeid": node, "ring0_addr": f"10.0.0.{node}"} for node in (1, 2, 3)]
    lists = [right, *(wrong_list(right, 3, mistake) for mistake in listing.KINDS)]
    assert len(set(map(str, lists))) == len(lists)
