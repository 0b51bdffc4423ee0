"""Adds a TCP service with a floating address to a cluster, and a client of it at the switch."""

import sys
from pathlib import Path
from typing import Final

from bench.pacemaker import client, server
from corosynclab.waiting import execute
from devtools.stack.failover import FailoverCluster

PORT: Final = 7000
SERVICE_HOST, CLIENT_HOST = 100, 200
"""The last bytes of their addresses."""
PROOF: Final = 8
"""The number of consecutive replies that show the service to be up."""
CONFIGURATION: Final = """
<configuration>
  <resources>
    <primitive id="floating" class="ocf" provider="heartbeat" type="Floating">
      <instance_attributes id="floating-options">
        <nvpair id="floating-address" name="address" value="{address}"/>
        <nvpair id="floating-port" name="port" value="{port}"/>
        <nvpair id="floating-python" name="python" value="{python}"/>
        <nvpair id="floating-server" name="server" value="{server}"/>
      </instance_attributes>
      <operations><op id="floating-monitor" name="monitor" interval="10s"/></operations>
    </primitive>
  </resources>
  <constraints><rsc_colocation id="floating-home" rsc="floating" with-rsc="service" score="INFINITY"/></constraints>
</configuration>
"""


def serve(cluster: FailoverCluster, reply_bytes: int, log: Path) -> None:
    """Start the service beside the cluster's resource, and wait until the client gets replies. Raises LabError.

    The client writes to ``log``, and runs until the lab closes.
    """
    network = cluster.network
    address, client_address = (network.addresses(host)[0] for host in (SERVICE_HOST, CLIENT_HOST))
    configuration = CONFIGURATION.format(address=address, port=PORT, python=sys.executable, server=server.__file__)
    cluster.controller.run("cibadmin", "--modify", "--allow-create", "--xml-text", configuration)
    execute("ip", "-n", network.switch, "address", "add", f"{client_address}/24", "dev", "br0")
    execute("ip", "-n", network.switch, "link", "set", "lo", "up")  # A failed ARP lookup is reported through it.
    start_client(cluster, reply_bytes, client.INTERVAL, log)
    cluster.wait(lambda: sum(request.answered for request in client.read_log(log)[-PROOF:]) == PROOF, "the service")
    cluster.wait(lambda: not cluster.problem(), "an idle cluster")


def start_client(cluster: FailoverCluster, reply_bytes: int, interval: float, log: Path) -> None:
    """Start a client at the switch, which sends a request every ``interval`` seconds."""
    arguments = (cluster.network.addresses(SERVICE_HOST)[0], str(PORT), str(reply_bytes), str(interval), log)
    cluster.network.run_at_switch(sys.executable, "-IS", client.__file__, *arguments)
