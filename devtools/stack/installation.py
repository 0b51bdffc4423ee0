"""What a host needs for Pacemaker: packages, the lab's agents, and a configuration (CIB)."""

from pathlib import Path
from typing import Final

from devtools.hosts import Host

_PACKAGES: Final = {
    "/lib/systemd/systemd": "systemd",
    "/usr/sbin/pacemakerd": "pacemaker",
    "/usr/sbin/crm_mon": "pacemaker-cli-utils",
    "/lib/systemd/system/corosync-qdevice.service": "corosync-qdevice",
    "/usr/bin/corosync-qnetd": "corosync-qnetd",
    "/bin/ping": "iputils-ping",
    "/usr/lib/ocf/resource.d/heartbeat": "resource-agents",
}
"""A file of each Debian package that a ``SystemdHost`` needs."""
FENCE_AGENT: Final = Path(__file__).with_name("agents") / "fence_lab"
AGENTS: Final = {
    "usr/sbin/fence_lab": FENCE_AGENT.read_text(),
    "usr/lib/ocf/resource.d/heartbeat/Recorded": FENCE_AGENT.with_name("Recorded").read_text(),
}
"""The files to add to a host."""
SEED: Final = """
<cib crm_feature_set="3.0.14" validate-with="pacemaker-3.0" admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="lab">
        <nvpair id="lab-fencing" name="stonith-enabled" value="false"/>
        <nvpair id="lab-election" name="dc-deadtime" value="2s"/>
      </cluster_property_set>
    </crm_config>
    <nodes/><resources/><constraints/>
  </configuration>
  <status/>
</cib>
"""
"""The initial CIB: no fencing, and a wait of 2 s instead of 20 s for an existing DC."""


def missing_packages() -> list[str]:
    """Name the packages that the hosts need and this machine lacks."""
    return [f"the package {package}" for path, package in _PACKAGES.items() if not Path(path).exists()]


def write_cib(host: Host, cib: str = SEED) -> None:
    """Store the CIB with which the host's Pacemaker will start."""
    host.run("sh", "-ec", 'echo "$0" | install -o hacluster -g haclient -m 600 /dev/stdin /var/lib/pacemaker/cib/cib.xml', cib)


def create(host: Host, scope: str, xml: str) -> None:
    """Add an element to a section of the running cluster's CIB."""
    host.run("cibadmin", "--create", f"--scope={scope}", "--xml-text", xml)


def service(name: str = "service", monitor_seconds: int = 10) -> str:
    """Return the XML of a resource that records its starts and stops in the history."""
    operations = _monitor(name, monitor_seconds)
    return f'<primitive id="{name}" class="ocf" provider="heartbeat" type="Recorded">{operations}</primitive>'


def fence_device(name: str, hosts: str = "node1 node2 node3", monitor_seconds: int = 0, **parameters: str) -> str:
    """Return the XML of a fence device for these hosts. The agent describes its ``parameters``."""
    values = {"pcmk_host_list": hosts, **parameters}
    pairs = "".join(f'<nvpair id="{name}-{key}" name="{key}" value="{value}"/>' for key, value in values.items())
    options = f'<instance_attributes id="{name}-options">{pairs}</instance_attributes>'
    return f'<primitive id="{name}" class="stonith" type="fence_lab">{options}{_monitor(name, monitor_seconds)}</primitive>'


def _monitor(name: str, seconds: int) -> str:
    return f'<operations><op id="{name}-monitor" name="monitor" interval="{seconds}s"/></operations>' if seconds else ""
