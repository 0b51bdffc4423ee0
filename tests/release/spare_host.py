"""Damages a host, asks ``doctor --ssh``, pulls the active host's plug, and compares the verdict with what a client sees."""

import re
from typing import NamedTuple

from devtools.campaigns.plugs.damage import DAMAGES, Damage
from devtools.stack.cluster import monitor

LAB_RULES = {"clock", "priority", "locking", "pauses", "losses"}
"""The checks that judge the machine under the containers."""
FAILOVER_RULES = {"failover", "fencing", "software", "resources"}
RECOVER = """
crm_attribute --node $HOST --name database-data-status --update LATEST
crm_resource --cleanup
"""


def warnings(checks):
    return [check for check in checks if check["result"] in ("warn", "fail") and check["rule"] not in LAB_RULES]


def describe(checks):
    return [f"{check['result']}: {check['rule']} on {', '.join(check['nodes'])}: {check['measured']}" for check in checks]


class Plug(NamedTuple):
    damage: Damage | None
    is_on_active_host: bool
    checks: list
    down: list
    """The services that failed the client once Pacemaker had done what it could."""

    def __str__(self):
        damage = f"{self.damage.kind}: {self.damage.name}" if self.damage else "healthy"
        place = " on the active host" if self.is_on_active_host else ""
        outcome = f"{' and '.join(self.down)} down" if self.down else "working"
        return f"{damage}{place}; {'warning' if warnings(self.checks) else 'no warning'}; {outcome}"

    def error(self):
        """Return what was wrong with the verdict, or None."""
        warned = warnings(self.checks)
        if warned and not self.damage:
            return "false alarm"
        if not warned and self.down and not (self.damage and self.damage.is_invisible):
            return "outage without a warning"
        is_ready = any(re.search("ready for the loss of any node", check["measured"]) for check in self.checks)
        if is_ready and any(check["rule"] in FAILOVER_RULES for check in warned):
            return "ready beside a failed check"
        return None


def damages(random):
    """Yield every damage in a random order, each followed by None for a healthy cluster."""
    for damage in random.sample(DAMAGES, len(DAMAGES)):
        yield damage
        yield None


def pull(site, active, damage, random):
    """Return a ``Plug``, and leave the cluster with both services on the other host, which is the only one that is online."""
    spare = site.peer(active)
    damaged = active if damage and damage.is_latent and random.random() < 0.25 else spare
    if damage:
        site.shell(damaged, damage.script)
        if damage.stops_replication:
            site.wait(lambda: not site.replica_can_be_promoted(active), "the agent to miss the replica", active)
        site.wait_idle(active)
    assert not site.down(), "a service is down before the plug is pulled"
    checks = site.doctor(random.choice((active, spare)))
    site.fence(active)
    is_fenced = site.wait(lambda: _fence_outcome(site, active), f"the fence of {active}", spare) == "fenced"
    if is_fenced:
        site.boot(active, "basic.target")
        site.wait(lambda: _has_finished(site, spare), "the takeover", spare)
    plug = Plug(damage, damaged == active, checks, site.down())
    print(plug, *describe(warnings(checks)), sep="\n    ")
    if damage and damaged == spare:
        site.shell(spare, damage.repair)
    if plug.down:
        _recover(site, spare, is_fenced=is_fenced)
    return plug


def _fence_outcome(site, lost):
    """Return "fenced" or "unfenced", or None while Pacemaker has not tried."""
    status = monitor(site.hosts[site.peer(lost)])
    if status.find(f"nodes/node[@name='{lost}'][@online='false'][@unclean='false']") is not None:
        return "fenced"
    return "unfenced" if _has_failed_fence(status, lost) or status.find("nodes") is None else None


def _has_failed_fence(status, name):
    return status.find(f".//fence_event[@target='{name}'][@status='failed']") is not None


def _has_finished(site, survivor):
    """Return whether Pacemaker has done what it can. After a failed stop, it waits in vain for the survivor's own fence."""
    host = site.hosts[survivor]
    is_idle = host.run("crm_resource", "--wait", "--timeout=5s", check=False).returncode == 0
    return is_idle or _has_failed_fence(monitor(host), survivor)


def _recover(site, survivor, *, is_fenced):
    """Bring the services up on a host that has been repaired."""
    has_dc = "summary/current_dc[@present='true']"
    site.wait(lambda: monitor(site.hosts[survivor]).find(has_dc) is not None, "a DC", survivor)
    if not is_fenced:
        site.shell(survivor, "stonith_admin --confirm $PEER")
    site.shell(survivor, RECOVER)
    site.wait_working(survivor)
    site.wait_idle(survivor)


def rejoin(site, name, plug):
    """Bring back the host that has lost power, as a healthy spare."""
    if not site.hosts[name].powered:
        site.boot(name, "basic.target")
    if plug.is_on_active_host:
        site.shell(name, plug.damage.repair)
    site.copy_database(name)
    site.shell(site.peer(name), "stonith_admin --cleanup --history '*'")
    site.shell(name, "systemctl start multi-user.target")
    site.wait_healthy(site.peer(name))
