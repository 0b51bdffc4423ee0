"""The faults whose outages are measured, and where they strike."""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from bench.pacemaker.cluster import VICTIM, Cluster
from bench.pacemaker.hosts import Host
from corosynclab.waiting import execute

BYSTANDER: Final = 3
"""Of three nodes, the one that is neither the DC nor runs the service."""
FLAP_DOWN, FLAP_PERIOD = 4.8, 6.0
OUTAGE_SECONDS: Final = 6.0
WRONG_MTU: Final = 1000

AT_SERVICE: Final = "Three nodes, at the service's node"
AT_BYSTANDER: Final = "Three nodes, at another node"
WITH_DEVICE: Final = "Two nodes and a quorum device, at the service's node"


class Scenario(NamedTuple):
    """A row of the table."""

    group: str
    label: str
    inject: Callable[[Cluster, Host], object] | None = None
    """Starts a lasting fault at a host."""
    is_unplugged: Callable[[float], bool] | None = None
    """Returns whether the host's port is down, so many seconds into the fault."""
    reply_bytes: int = 16

    @property
    def cluster(self) -> str:
        """The key in CLUSTERS."""
        return "qdevice" if self.group == WITH_DEVICE else "three"

    @property
    def struck(self) -> int:
        """The number of the node that suffers the fault."""
        return BYSTANDER if self.group == AT_BYSTANDER else VICTIM


def _drop_at_port(condition: str, cluster: Cluster, host: Host) -> None:
    """Make the switch drop the frames that meet an nftables condition, to and from a host, whatever their protocol."""
    port = cluster.network.cable(host.node.number)
    chains = (
        f'chain {hook} {{ type filter hook {hook} priority 0; {side} "{port}" {condition} drop; }};'
        for hook, side in (("prerouting", "iifname"), ("postrouting", "oifname"))
    )
    execute("ip", "netns", "exec", cluster.network.switch, "nft", f"table bridge port {{ {' '.join(chains)} }}")


def _loss(group: str, percent: int) -> Scenario:
    return Scenario(group, f"{percent} % loss", partial(_drop_at_port, f"numgen random mod 100 < {percent}"))


def _flapping(group: str) -> Scenario:
    return Scenario(group, "a flapping port", is_unplugged=lambda seconds: seconds % FLAP_PERIOD < FLAP_DOWN)


_drop_large: Final = partial(_drop_at_port, f"meta length > {WRONG_MTU}")

SCENARIOS: Final = {
    "crash": Scenario(AT_SERVICE, "the daemon crashes", lambda cluster, _: cluster.strike("kill")),
    "lost-host": Scenario(AT_SERVICE, "the host is lost", lambda _, host: host.crash()),
    **{f"loss-{percent}": _loss(AT_SERVICE, percent) for percent in (10, 25, 40, 60, 90)},
    "flapping": _flapping(AT_SERVICE),
    "mtu": Scenario(AT_SERVICE, "a wrong MTU, small replies", _drop_large),
    "mtu-large": Scenario(AT_SERVICE, "a wrong MTU, 4 KB replies", _drop_large, reply_bytes=4096),
    "pair": Scenario(AT_SERVICE, "a broken pair", lambda cluster, _: cluster.lab.separate([VICTIM], [BYSTANDER])),
    "outage": Scenario(AT_SERVICE, "the port is down for 6 s", is_unplugged=lambda seconds: seconds < OUTAGE_SECONDS),
    "other-loss-40": _loss(AT_BYSTANDER, 40),
    "other-flapping": _flapping(AT_BYSTANDER),
    "device-loss-40": _loss(WITH_DEVICE, 40),
    "device-flapping": _flapping(WITH_DEVICE),
}
