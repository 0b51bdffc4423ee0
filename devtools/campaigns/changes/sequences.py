"""Seeded sequences in which four hosts with Pacemaker join and leave clusters, with each command's default options.

After each action, either it was refused and nothing has changed, or no healthy host was fenced, no resource runs twice, and
every cluster has its own configuration.
"""

import bz2
import itertools
from random import Random

from corosyncctl.commands.new_cluster import DEFAULT_NAME
from corosynclab import wait_until
from devtools.campaigns.changes.hosts import hosts
from devtools.campaigns.changes.run import random_kill
from devtools.campaigns.changes.world import COMMAND_SECONDS, Cluster, World, services_in
from devtools.stack.installation import fence_device, service

HOSTS = 4
SWITCH = """
state=$({lab}/bin/ssh -- "$2" 'systemctl is-active corosync; true' 2>/dev/null) || state=off
echo "$(hostname) $2 $1 $state" >>{lab}/fences
"""
"""A power switch that only records who fences whom, for which cluster's service, and the state of the target."""


def run(seed, steps, say, packages, logs):
    """Return the outcome of each command. Raises AssertionError or LabError at the first violation."""
    with hosts(HOSTS + 1, logs, packages=packages) as (*nodes, server):
        server.cluster.install("switch", SWITCH.format(lab=server.node.lab.folder))
        (server.node.lab.folder / "fences").touch()
        for host in nodes:
            host.reinstall()
        administrator = Administrator(World(nodes, say), server)
        for step in range(1, steps + 1):
            say(f"== step {step}: {[(each.name, each.service, each.members) for each in administrator.world.clusters]}")
            administrator.step(Random(f"{seed}/{step}"))
        assert not administrator.leaks, administrator.leaks[0]
        return administrator.world.outcomes


class Administrator:
    """Does what the manual says. Each step leaves all hosts powered on."""

    def __init__(self, world, server):
        self.world, self.server = world, server
        self.random = Random(0)
        self.leaks = []
        """The passwords left on removed hosts. They do not end the sequence, which may go on to show worse."""
        self._services = (f"service{number}" for number in itertools.count(1))

    def step(self, random):
        self.random = random
        clusters = self.world.clusters
        spare = [host for host in self.world.hosts if not self.world.cluster_of(host)]
        if not clusters or (spare and random.random() < 0.3):
            self.set_up_new(spare)
            return
        cluster = random.choice([each for each in clusters for _ in each.members])
        lone = [each.members[0] for each in clusters if each is not cluster and len(each.members) == 1]
        choices = [(self.add, random.choice(spare + lone))] * 4 if spare + lone else []
        kinds = [self.stop, self.start, self.reboot, self.reboot, self.swap_daemon, self.swap_daemon, self.set_up_again]
        kinds += [self.remove] * 4 + [self.lose] * 2 + [self.device] * 2 if len(cluster.members) > 1 else []
        kind, host = random.choice(choices + [(kind, random.choice(cluster.members)) for kind in kinds])
        kind(cluster, host)

    def _command(self, host, line, on_success=lambda: None):
        """Run a command that changes the membership, and interrupt one in four."""
        return self.world.command(host, line, on_success, random_kill(self.random) if self.random.random() < 0.25 else None)

    def _shell(self, host, *command):
        self.world.say(f"{host}# {' '.join(command)}"[:120])
        host.run(*command, timeout=COMMAND_SECONDS)

    def _peer(self, cluster, host):
        return self.random.choice([each for each in cluster.members if each is not host] or [host])

    def _force(self, joining):
        """Return the option that the commands ask for if a host has a configuration or a key."""
        return " --force" * any(host.node.key_file.exists() for host in joining)

    # New clusters

    def set_up_new(self, spare):
        members = self.random.sample(spare, self.random.randint(1 if self.world.clusters else 2, len(spare)))
        for cib in (host.stored_cib() for host in members):
            if services_in(cib) and {node.get("uname") for node in cib.iter("node")} <= set(map(str, members)):
                return  # No command can tell these former nodes from a cluster that is set up again.
        for host in members:
            self._shell(host, "systemctl", "stop", "corosync")
        cluster = Cluster("", next(self._services), members)
        if self._set_up(cluster, members, lambda: self.world.clusters.append(cluster)):
            self._configure(cluster)

    def set_up_again(self, cluster, host):
        if self.world.command(host, "stop --all"):
            renumbered = self.random.sample(cluster.members, len(cluster.members))
            assert self._set_up(cluster, self.random.choice((cluster.members, renumbered))), "setup refuses a cluster's own hosts"
            self.world.command(host, "start --all")

    def _set_up(self, cluster, members, on_success=lambda: None):
        name = self.random.choice((DEFAULT_NAME, f"of-{cluster.service}"))
        two_node = len(members) == 2 and self.random.random() < 0.7

        def record():
            cluster.name, cluster.members, cluster.has_device = name, members, False
            on_success()

        nodes = " ".join(f"{host}={host.node.address}" for host in members)
        return self._command(members[0], f"setup --name {name} {nodes}{' --two-node' * two_node}{self._force(members)}", record)

    def _configure(self, cluster):
        """Give a new cluster its service. Its CIB gets a random version, as if it had been changed that often.

        The version comes first, because Pacemaker writes it to the disk only with the next change.
        """
        first = cluster.members[0]
        for host in cluster.members:
            self._shell(host, "systemctl", "enable", "pacemaker")
        assert self.world.command(first, "start --all"), "a new cluster does not start"
        self._shell(first, "crm_attribute", "--name=dc-deadtime", "--update=5s")
        self._shell(first, "cibadmin", "--modify", "--xml-text", f'<cib epoch="{self.random.randrange(100, 1000)}"/>')
        switch = f"{first.cluster.programs}/switch {cluster.service}"
        device = fence_device("power", " ".join(map(str, self.world.hosts)), switch=switch, password=cluster.password)
        resources = f"<resources>{service(cluster.service)}{device}</resources>"
        self._shell(first, "cibadmin", "--replace", "--scope=resources", "--xml-text", resources)
        cluster.has_service = True
        self.world.check()

    # Joining and leaving

    def add(self, cluster, host):
        def record():
            self.world.clusters = [each for each in self.world.clusters if each is cluster or each.members != [host]]
            self.world.blank.discard(host)
            self.world.newcomers.add(host)
            cluster.members = [*cluster.members, *[host] * (host not in cluster.members)]

        self._shell(host, "systemctl", "stop", "corosync")
        peer = self._peer(cluster, host)
        if is_added := self._command(peer, f"node add {host}={host.node.address}{self._force([host])}", record):
            if self.random.random() < 0.7:
                self.world.command(peer, f"start {host}")
            else:
                self._shell(host, "systemctl", "enable", "pacemaker")
                self.reboot(cluster, host)
        return is_added

    def remove(self, cluster, host):
        if self.random.random() < 0.85:
            self.world.command(self._peer(cluster, host), f"stop {host}")
        is_current = any("pacemaker" in each.active() for each in cluster.members if each is not host)
        if self._remove(cluster, host) and is_current:
            files = (path for path in host.folder.glob("pacemaker/*/*") if path.parent.name in ("cib", "pengine"))
            for path in files:
                content = path.read_bytes()
                if cluster.password.encode() in (bz2.decompress(content) if path.suffix == ".bz2" else content):
                    self.leaks.append(f"{host} was removed, but has the fence password in {path.name}")

    def _remove(self, cluster, host, option=""):
        def record():
            cluster.members = [each for each in cluster.members if each is not host]

        option += self.random.choice(("", " --two-node"))
        return self._command(self._peer(cluster, host), f"node remove {host}{option}", record)

    def lose(self, cluster, host):
        """Cut a host's power. It then returns as it was, or is removed meanwhile, or is reinstalled."""
        peer = self._peer(cluster, host)
        is_whole = all("pacemaker" in each.active() for each in cluster.members)
        fences = self.world.folder / "fences"
        self.world.say(f"{host} goes down")
        if is_whole and len(cluster.members) > 2:  # A fence that had to wait for quorum would hit the host after its return.
            earlier = fences.read_text()
            host.power_off()
            wait_until(lambda: fences.read_text() != earlier, f"the fence of {host}")
        else:
            host.shut_down()
        self.world.check()
        fate = self.random.choice(("boot", "remove", "remove", "reinstall", "reinstall"))
        if not is_whole:  # The other hosts' CIBs or votes may not suffice.
            fate = "boot"
        if fate == "remove" and self._remove(cluster, host, f" --assume-down {host}" * cluster.has_device):
            host.boot(services=False)
            self._shell(host, "systemctl", "disable", "corosync", "corosync-qdevice", "pacemaker")
            self._shell(host, "rm", "-f", "/etc/corosync/corosync.yaml", "/etc/corosync/corosync.conf")
        elif fate == "reinstall":
            self.world.say(f"{host} is reinstalled")
            host.reinstall()
            host.start_example()
            self.world.blank.add(host)
        self._boot(host)
        if fate == "reinstall":
            assert self.add(cluster, host), f"{peer} does not take the reinstalled {host} back"

    # Services and software

    def stop(self, cluster, host):
        self.world.command(self._peer(cluster, host), self.random.choice((f"stop {host}", "stop --all")))

    def start(self, cluster, host):
        self.world.command(self._peer(cluster, host), self.random.choice((f"start {host}", "start --all", "start --all")))

    def reboot(self, _cluster, host):
        self.world.say(f"{host} shuts down")
        host.shut_down()
        self._boot(host)

    def _boot(self, host):
        self.world.say(f"{host} boots")
        host.boot()
        self.world.check()

    def swap_daemon(self, cluster, host):
        self.world.command(self._peer(cluster, host), f"stop {host}")
        assert self.world.command(host, f"install{' --remove' * host.daemon_unit.exists()} --yes")
        self.reboot(cluster, host)

    def device(self, cluster, host):
        def record():
            cluster.has_device = not cluster.has_device

        line = "remove" if cluster.has_device else f"add {self.server}={self.server.node.address}"
        self.world.command(host, f"device {line}", record)
