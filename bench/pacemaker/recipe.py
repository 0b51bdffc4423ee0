"""Applies the manual's recipe for Pacemaker's ping agent, exactly as it is printed."""

import re
from pathlib import Path
from typing import Final

from bench.pacemaker.service import CLIENT_HOST
from devtools.stack.failover import FailoverCluster

PAGE: Final = Path(__file__).parents[2] / "docs/howto/bad_networks.md"
GATEWAY, SERVICE = "192.0.2.1", "web"
"""The names in the manual."""
TOOLS: Final = {"pcs": "pcs", "crmsh": "crm"}
"""The command of each Debian package."""


def commands(tool: str) -> str:
    """Return the manual's script for one of TOOLS."""
    (script,) = re.findall(rf"```sh\n({TOOLS[tool]} .*?)```", PAGE.read_text(), re.DOTALL)
    return str(script)


def apply(cluster: FailoverCluster, tool: str) -> None:
    """Let the cluster's resource follow the pings to the switch, which must have its address already. Raises LabError."""
    script = commands(tool).replace(GATEWAY, cluster.network.addresses(CLIENT_HOST)[0])
    cluster.controller.run("sh", "-ec", re.sub(rf"\b{SERVICE}\b", "service", script))
    cluster.wait(lambda: not cluster.problem(), "an idle cluster")
    assert cluster.running() == {cluster.victim.name}, "the recipe has moved the service of a healthy node"
