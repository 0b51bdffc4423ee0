"""Reads the verdicts after each sequence of steps, pulls a plug, and compares.

*Ready* is right if every service that is not tied runs again, and none has run twice. *Not ready* is right if the harm that it
names happens. Disabled fencing names a hang, so there the daemon is paused instead. The agents' own history says what runs.
"""

import time
from itertools import takewhile
from random import Random

from corosyncctl.pacemaker.controller import QUORUM_DELAY_SECONDS
from corosyncctl.pacemaker.reader import FAILED_FENCES
from corosynclab import faults
from devtools.campaigns.plugs.administrator import Administrator
from devtools.campaigns.plugs.site import site
from devtools.stack.cluster import monitor

ROUNDS = 10
"""The most plugs in one cluster. A sequence ends early if the cluster is not easily recovered."""


def run(seed, say, logs, rounds=ROUNDS):
    """Yield the number of members and the verdict for each pulled plug. Raises AssertionError or LabError at a wrong one."""
    random = Random(seed)
    with site(say, logs) as hosts:
        administrator = Administrator(hosts, random)
        lacks_tie_breaker = administrator.set_up()
        for _ in range(rounds):
            administrator.settle()
            undo = None if lacks_tie_breaker else _work(administrator, random)
            is_sound = undo is None and not lacks_tie_breaker
            victim, loss = _choose(administrator, random, is_sound)
            say(f"== {hosts.names[victim]}: {loss}")
            can_continue = _pull(administrator, victim, loss)
            verdict = loss["verdict"] + loss.get("source", "")
            say(f"PLUG {len(hosts.members)} nodes: {verdict}")
            yield len(hosts.members), verdict
            if not can_continue:
                return
            say(f"{victim} is turned on")
            victim.boot()
            if victim not in hosts.members:  # Pacemaker has given up on the connection.
                administrator.run(f"crm_resource --cleanup --resource {victim.name}")
            if undo:
                administrator.settle()
                undo()


def _work(administrator, random):
    """Take up to two steps, and stop at one that has to be undone. Return the function that does so, or None."""
    for _ in range(random.choice((0, 0, 1, 1, 1, 2))):
        undo = random.choice(administrator.choices())()
        administrator.settle()
        if undo:
            return undo
    return None


def _choose(administrator, random, is_sound):
    """Return a host and the prediction for its loss, preferring one that is not ready, and then the one with the service."""
    hosts = administrator.site
    status = hosts.json(administrator.first, "status")
    checks = hosts.json(administrator.first, "doctor --ssh")["findings"] if hosts.has_changed else []
    hosts.has_changed = False
    losses = {host: next(loss for loss in status["failover"] if loss["name"] == name) for host, name in hosts.names.items()}
    warnings = [check for check in checks if check["rule"] in ("failover", "fencing", "boot", "resources")]
    warnings = [check for check in warnings if check["result"] in ("warn", "fail")]
    hosts.say("\n".join(f"doctor: {check['nodes']}: {check['measured']}" for check in warnings))
    if is_sound:
        assert {loss["verdict"] for loss in losses.values()} == {"ready"}, f"our own commands have led to {losses}"
        assert not warnings, f"doctor warns of a sound cluster: {warnings}"
    unable = {name for check in warnings if check["rule"] == "fencing" for name in check["nodes"]}
    for host, loss in losses.items():
        others = {hosts.names[member] for member in hosts.members if member not in {host, *administrator.without_pacemaker}}
        if others and others <= unable and loss["verdict"] != "not ready":  # Nothing that Pacemaker records shows this.
            obstacle = {"reason": "its resources would not move"}
            losses[host] = loss | {"verdict": "not ready", "obstacles": [obstacle], "source": f" (doctor; {loss['verdict']})"}
    candidates = [host for host, loss in losses.items() if loss["verdict"] != "ready"] or list(losses)
    victim = hosts.holder() if hosts.holder() in candidates and (not is_sound or random.random() < 0.7) else None
    victim = victim or random.choice(candidates)
    return victim, losses[victim]


def _pull(administrator, victim, loss):
    """Check a prediction. Return whether the sequence can continue."""
    hosts, name = administrator.site, administrator.site.names[victim]
    reasons = " ".join(obstacle["reason"] for obstacle in loss["obstacles"])
    held = {service for service in hosts.services if hosts.history().running(service) == {victim.name}}
    survivors = [host for host in hosts.members if host is not victim and host not in administrator.without_pacemaker]
    assert not hosts.down(), f"{hosts.down()} is down before the plug is pulled"
    if "can run twice" in reasons and victim in hosts.members:
        faults.pause(victim.main_pid())
        hosts.wait(hosts.duplicates, "a service to run twice", survivors[0])
        return False
    hosts.power_off(victim)
    loses_quorum = "would lose quorum" in reasons
    is_unfenced = bool(survivors) and _await_outcome(hosts, survivors[0], name, quorate=not loses_quorum)
    down, tied = hosts.down(), set(loss["tied"])
    hosts.say(f"down: {sorted(down)}; unfenced: {is_unfenced}")
    assert not hosts.duplicates(), f"{hosts.duplicates()} has run twice"
    if loses_quorum:
        assert down == hosts.services
    elif "would not move" in reasons or "maintenance mode" in reasons:
        assert is_unfenced
        assert held <= down
    elif loss["verdict"] != "unknown":
        assert not is_unfenced
        assert down == {*loss["stranded"], *tied} & hosts.services
        assert bool(down - tied) == (loss["verdict"] == "not ready") or "can run twice" in reasons
    if loses_quorum or "can run twice" in reasons:
        return False
    if is_unfenced and victim not in hosts.members:  # Pacemaker does not resume after a remote node's fence is confirmed.
        return False
    if is_unfenced:
        administrator.run(f"stonith_admin --confirm {name}")
        administrator.settle()
    return True


def _is_dc_idle(viewer, status):
    dc = status.find("nodes/node[@is_dc='true'][@online='true']")
    return dc is not None and "S_IDLE" in viewer.output(f"crmadmin --status {dc.get('name')}")


def _await_outcome(hosts, viewer, name, *, quorate):
    """Wait until Pacemaker has done what it can about a lost node, and return whether that node remains unfenced."""
    busy_until = time.monotonic()

    def outcome():
        nonlocal busy_until
        status = monitor(viewer)
        node = status.find(f"nodes/node[@name='{name}']")
        is_lost = node is not None and (node.get("online") == "false" or node.get("unclean") == "true")
        has_noticed = is_lost and status.find(f"summary/current_dc[@with_quorum='{str(quorate).lower()}']") is not None
        fences = (event.get("status") for event in status.iterfind(f".//fence_event[@target='{name}']"))
        failures = len(list(takewhile("failed".__eq__, (state for state in fences if state != "pending"))))  # Newest first.
        if not (has_noticed and _is_dc_idle(viewer, status)):
            busy_until = time.monotonic()
        if time.monotonic() - busy_until > QUORUM_DELAY_SECONDS or (has_noticed and failures > FAILED_FENCES):
            # A remote node is no longer shown as unclean once its connection has been stopped.
            return "unfenced" if failures or node.get("unclean") == "true" else "fenced"
        return None

    result = hosts.wait(outcome, f"the outcome of the loss of {name}, {'with' if quorate else 'without'} quorum", viewer)
    return result == "unfenced"
