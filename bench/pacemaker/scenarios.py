"""The rows of the outage benchmark. A row is one of FAULTS in one of GROUPS, which give the cluster and the struck node."""

from collections.abc import Callable, Sequence
from fnmatch import fnmatchcase
from functools import partial
from typing import Final, NamedTuple

from bench.programs import BenchError
from corosynclab.waiting import execute
from devtools.hosts.systemd import SystemdHost
from devtools.stack.failover import CLUSTERS, USUAL, VICTIM, FailoverCluster, Options
from devtools.stack.pair import NODES

OURS, UPSTREAM, UPSTREAM_ALIKE = DAEMONS = ("corosyncd", "Corosync", "Corosync-alike")
"""The second has its defaults. The third is Corosync with the settings that corosyncctl writes."""
BYSTANDER: Final = 3
"""Of three nodes, the one that is neither the DC nor runs the service."""
FLAP_DOWN, FLAP_PERIOD = 4.8, 6.0
OUTAGE_SECONDS: Final = 6.0
WRONG_MTU: Final = 1000
FENCE_DELAY: Final = """
<primitive id="switch">
  <instance_attributes id="switch-options">
    <nvpair id="switch-delay" name="pcmk_delay_base" value="node1:5s"/>
  </instance_attributes>
</primitive>
"""
"""Delays the fencing of node1, which therefore wins a fence race."""
PRIORITY_DELAY: Final = """
<configuration>
  <crm_config>
    <cluster_property_set id="lab"><nvpair id="lab-priority" name="priority-fencing-delay" value="10s"/></cluster_property_set>
  </crm_config>
  <resources>
    <primitive id="service">
      <meta_attributes id="service-meta"><nvpair id="service-priority" name="priority" value="1"/></meta_attributes>
    </primitive>
  </resources>
</configuration>
"""
"""Delays the fencing of the node that runs the service."""


class Fault(NamedTuple):
    """What happens to the struck host."""

    label: str
    inject: Callable[[FailoverCluster, SystemdHost], object] | None = None
    """Starts a lasting fault at a host."""
    is_unplugged: Callable[[float], bool] | None = None
    """Returns whether the host's port is down, so many seconds into the fault."""
    reply_bytes: int = 16
    downloads: bool = False
    """Whether to measure a download too, because small requests hide what the fault costs."""


class Group(NamedTuple):
    """A cluster, the node that is struck in it, and its rows."""

    prefix: str
    """Precedes the fault's name in the name of a row."""
    title: str
    members: tuple[int, ...]
    options: Options
    """Those of corosyncd's cluster."""
    struck: int
    faults: tuple[str, ...]

    @property
    def daemons(self) -> tuple[str, ...]:
        """Those of DAEMONS that differ here."""
        return DAEMONS if self.options.recommended else (OURS, UPSTREAM)

    def options_of(self, daemon: str) -> Options:
        return self.options._replace(recommended=False) if daemon == UPSTREAM else self.options


class Scenario(NamedTuple):
    """A row of the table."""

    group: Group
    fault: Fault


def _drop_at_port(condition: str, cluster: FailoverCluster, host: SystemdHost) -> None:
    """Make the switch drop the frames that meet an nftables condition, to and from a host, whatever their protocol."""
    port = cluster.network.cable(host.node.number)
    chains = (
        f'chain {hook} {{ type filter hook {hook} priority 0; {side} "{port}" {condition} drop; }};'
        for hook, side in (("prerouting", "iifname"), ("postrouting", "oifname"))
    )
    execute("ip", "netns", "exec", cluster.network.switch, "nft", f"table bridge port {{ {' '.join(chains)} }}")


def _loss(percent: int) -> Fault:
    return Fault(f"{percent} % loss", partial(_drop_at_port, f"numgen random mod 100 < {percent}"), downloads=percent <= 10)


def _lose_everywhere(cluster: FailoverCluster, _host: SystemdHost) -> None:
    for host in cluster.hosts:
        _drop_at_port("numgen random mod 100 < 10", cluster, host)


def _at_each_of_two(prefix: str, title: str, options: Options, *further_faults: str) -> list[Group]:
    """Return a group for each node of a pair. The struck node runs the service."""
    faults = ("lost-host", "loss-40", "flapping", *further_faults)
    return [
        Group(f"{prefix}-node{node}-", f"{title}, at node{node}", NODES, options._replace(victim=node), node, faults)
        for node in NODES
    ]


_drop_large: Final = partial(_drop_at_port, f"meta length > {WRONG_MTU}")

FAULTS: Final = {
    "crash": Fault("the daemon crashes", lambda cluster, _: cluster.strike("kill")),
    "lost-host": Fault("the host is lost", lambda _, host: host.crash()),
    **{f"loss-{percent}": _loss(percent) for percent in (5, 10, 25, 40, 60, 90)},
    "flapping": Fault("a flapping port", is_unplugged=lambda seconds: seconds % FLAP_PERIOD < FLAP_DOWN),
    "mtu": Fault("a wrong MTU, small replies", _drop_large),
    "mtu-large": Fault("a wrong MTU, 4 KB replies", _drop_large, reply_bytes=4096, downloads=True),
    "pair": Fault("a broken pair", lambda cluster, _: cluster.lab.separate([VICTIM], [BYSTANDER])),
    "outage": Fault("the port is down for 6 s", is_unplugged=lambda seconds: seconds < OUTAGE_SECONDS),
    "loss-everywhere": Fault("10 % loss at all nodes", _lose_everywhere, downloads=True),
    "cut": Fault("a cut between the nodes", lambda cluster, _: cluster.strike("partition")),
}
_AT_ONE_OF_THREE: Final = tuple(name for name in FAULTS if name not in ("loss-everywhere", "cut"))
_WITH_RECIPE: Final = Options(recipe="crmsh")
_WITH_PRIORITY: Final = _WITH_RECIPE._replace(two_node=True, recommended=True, cib=(PRIORITY_DELAY,))
GROUPS: Final = (
    Group("", "Three nodes, at the service's node", CLUSTERS["three"], USUAL, VICTIM, _AT_ONE_OF_THREE),
    Group("other-", "Three nodes, at another node", CLUSTERS["three"], USUAL, BYSTANDER, ("loss-40", "flapping")),
    Group(
        "ping-",
        "Three nodes and the ping recipe",
        CLUSTERS["three"],
        _WITH_RECIPE,
        VICTIM,
        ("loss-5", "loss-10", "mtu-large", "loss-everywhere"),
    ),
    *_at_each_of_two("device", "Two nodes and a quorum device", Options(recommended=True), "cut"),
    *_at_each_of_two("delay", "Two nodes, node1's fence delayed", Options(two_node=True, recommended=True, cib=(FENCE_DELAY,))),
    Group(
        "priority-",
        "Two nodes, the ping recipe and priority fencing",
        NODES,
        _WITH_PRIORITY,
        VICTIM,
        ("loss-10", "loss-25", "loss-40", "flapping", "cut"),
    ),
)
SCENARIOS: Final = {group.prefix + name: Scenario(group, FAULTS[name]) for group in GROUPS for name in group.faults}
PUBLISHED: Final = (
    *("lost-host", "loss-10", "loss-40", "flapping", "outage", "ping-loss-10"),
    *("device-node1-*", "device-node2-flapping", "device-node2-cut"),
    *("delay-node1-flapping", "delay-node2-loss-40", "delay-node2-flapping"),
)
"""The rows that the manual shows."""


def select(patterns: Sequence[str]) -> list[str]:
    """Return the rows that match a shell pattern. Raises BenchError if a pattern has none."""
    for pattern in patterns:
        if not any(fnmatchcase(name, pattern) for name in SCENARIOS):
            raise BenchError(f"no row matches {pattern!r}; expected one of {' '.join(SCENARIOS)}")
    return [name for name in SCENARIOS if any(fnmatchcase(name, pattern) for pattern in patterns)]
