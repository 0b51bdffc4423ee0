"""The clusters that an administrator believes to have, the commands that change them, and the checks after each action."""

import re
import threading
import time
from dataclasses import dataclass
from xml.etree import ElementTree

from corosynclab import wait_until
from devtools.stack.cluster import unsettled
from devtools.stack.history import History

COMMAND_SECONDS = 400
SETTLE_SECONDS = 180


@dataclass(eq=False)
class Cluster:
    name: str
    service: str
    """The resource that only this cluster has."""
    members: list
    has_device: bool = False
    has_service: bool = False
    """False until Pacemaker has been configured."""

    @property
    def password(self):
        return f"secret-of-{self.service}"


def services_in(cib):
    return set() if cib is None else {each.get("id") for each in cib.iterfind(".//primitive[@type='Recorded']")}


class World:
    def __init__(self, hosts, say):
        self.hosts, self.say = hosts, say
        self.folder = hosts[0].node.lab.folder
        self.clusters = []
        self.blank = set()
        """The members that have been reinstalled, and not added again."""
        self.newcomers = set()
        """The members that have been added, and have not yet received their cluster's CIB."""
        self.outcomes = []
        self._judged_fences = 0

    def cluster_of(self, host):
        return next((each for each in self.clusters if host in each.members and host not in self.blank), None)

    # Commands

    def command(self, host, line, on_success=lambda: None, kill=None):
        """Run corosyncctl, rerun it if ``kill`` interrupts it, and check the result. Return False if it was refused."""
        before = [each.state() for each in self.hosts]
        status, output = self._execute(host, line, kill)
        if interrupted := status is None:
            status, output = self._execute(host, line, None)
        if status == 0:
            on_success()
        kind = " ".join(line.split()[: 1 + line.startswith(("node", "device", "install --remove"))])
        self.outcomes.append((kind, "refused" if status else "rerun" if interrupted else "done"))
        self.check(may_fence_stopped=False)
        if status:
            assert "Nothing was changed" in output, f"{kind} has failed halfway"
            assert [each.state() for each in self.hosts] == before, f"{kind} was refused, but has changed a host"
        return status == 0

    def _execute(self, host, line, kill):
        process = host.node.popen(*host.cluster.command(line))
        limit = threading.Timer(COMMAND_SECONDS, process.kill)
        limit.start()
        output, killed = "", False
        try:
            for text in process.stdout:
                output += text
                if kill and not killed and re.match(kill[0], text):
                    time.sleep(kill[1])
                    process.send_signal(kill[2])
                    output, killed = f"{output}[{kill[2].name}]\n", True
            status = process.wait()
        finally:
            limit.cancel()
        self.say(f"{host}# corosyncctl {line}\n{output}[exit status {status}]")
        assert "Traceback" not in output, "a command has crashed"
        assert killed or status in (0, 1), "a command has hung, or its arguments were rejected"
        return None if killed and status else status, output

    # Checks

    def check(self, *, may_fence_stopped=True):
        """Wait until Pacemaker has acted, and check what it did.

        At a boot, it rightly fences a member whose daemon is stopped. A command must refuse to let that happen.
        """
        running = {host: host.active() for host in self.hosts if self.cluster_of(host)}
        pacemakers = [host for host, units in running.items() if "pacemaker" in units]

        def problem():
            self._check_records(may_fence_stopped)
            groups = ({host.name: host for host in cluster.members if host in pacemakers} for cluster in self.clusters)
            return "\n".join(filter(None, (unsettled(members, needs_quorum=False) for members in groups)))

        wait_until(lambda: not problem(), "Pacemaker to settle", problem, SETTLE_SECONDS, interval=1)
        self._check_records(may_fence_stopped)
        cibs = {host: ElementTree.fromstring(host.run("cibadmin", "--query").stdout) for host in pacemakers}
        self.check_services({host: services_in(cib) for host, cib in cibs.items()})
        for host in (host for host, units in running.items() if "corosync" in units):
            cluster, keys = self.cluster_of(host), host.run("/usr/sbin/corosync-cmapctl", "nodelist.node", "totem.cluster_name")
            names = set(re.findall(r"name \(str\) = (\S+)", keys.stdout))
            assert names == {cluster.name, *map(str, cluster.members)}, f"the daemon on {host} runs as {sorted(names)}"
        for cluster in (each for each in self.clusters if each.has_service):
            wait_until(lambda cluster=cluster: self.holders(cluster), f"a stored CIB with {cluster.service}")

    def check_services(self, services):
        """Check the resources of each running Pacemaker. A newcomer has none until it meets an established member."""
        self.newcomers -= {host for host, found in services.items() if found}
        for host, found in services.items():
            cluster = self.cluster_of(host)
            has_source = any(each in services and each not in self.newcomers for each in cluster.members)
            expected = {cluster.service} if cluster.has_service and has_source else set()
            assert found == expected, f"{host} has the resources {sorted(found)}"

    def holders(self, cluster):
        return [host for host in cluster.members if cluster.service in services_in(host.stored_cib())]

    def _check_records(self, may_fence_stopped):
        fences = (self.folder / "fences").read_text().splitlines()
        for line in fences[self._judged_fences :]:
            fencer, target, service, state = line.split()
            self.say(text := f"{fencer} has fenced {target} for {service}; its daemon was {state}")
            members = {host.name: host for each in self.clusters if each.service == service for host in each.members}
            assert {fencer, target} <= members.keys(), text
            is_stopped = state in ("inactive", "failed")
            assert state == "off" or members[target] in self.blank or (is_stopped and may_fence_stopped), text
        self._judged_fences = len(fences)
        history = History.read(self.folder)
        assert not history.duplicates(), f"{history.duplicates()} ran twice:\n{history}"
