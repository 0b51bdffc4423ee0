"""What people do to a cluster: they follow the guide or skip a step, grow and repair it, and forget to undo things.

Each step that can spoil a failover returns the function that undoes it. The others return None.
"""

from functools import partial

from devtools.campaigns.plugs.site import ARBITER, CLONE, MEMBERS, PASSWORD_FILE, REMOTE
from devtools.stack.installation import fence_device, service

KINDS = ("device", "device", "two_node", "two_node", "three", "three", "three", "no tie-breaker")
"""The clusters that are set up, the likelier ones repeatedly."""
CONNECTION = """<primitive id="{0}" class="ocf" provider="pacemaker" type="remote"><instance_attributes id="{0}-options">
<nvpair id="{0}-server" name="server" value="{1}"/></instance_attributes>
<operations><op id="{0}-monitor" name="monitor" interval="5s" timeout="20s"/>
<op id="{0}-start" name="start" interval="0" timeout="20s"/></operations></primitive>"""
TIE = """<rsc_location id="tie" rsc="backup"><rule id="tie-rule" score="-INFINITY">
<expression id="tie-name" attribute="#uname" operation="ne" value="{}"/></rule></rsc_location>"""
MARK = '<configuration><tags><tag id="allow-outage"><obj_ref id="backup"/></tag></tags></configuration>'


class Administrator:
    def __init__(self, site, random):
        self.site, self.random = site, random
        self.has_device = False
        self.without_pacemaker = set()

    @property
    def first(self):
        """The host on which the administrator works."""
        return next(host for host in self.site.members if self._runs_pacemaker(host))

    def run(self, script):
        return self.site.shell(self.first, script)

    def settle(self):
        self.site.settle(list(filter(self._runs_pacemaker, self.site.names)))

    def _runs_pacemaker(self, host):
        return host.powered and host not in self.without_pacemaker

    def _install(self, number):
        return self.site.install(number, debian=self.random.random() < 0.5)

    def _spare(self):
        """Choose a member that does not run the main service."""
        return self.random.choice([host for host in self.site.members if host is not self.site.holder()])

    def _add_password(self, host):
        self.site.shell(host, f"echo secret >{PASSWORD_FILE}")

    def _add_device(self, host):
        device = fence_device(f"fence-{host}", self.site.names[host], 60, port=host.name, password_file=PASSWORD_FILE)
        self.site.create(self.first, "resources", device)

    def _point_device(self, host, name):
        self.run(f"crm_resource --resource fence-{host.name} --set-parameter pcmk_host_list --parameter-value {name}")

    def _or_forget(self, step):
        """Take a step, or forget it and return it."""
        if self.random.random() < 0.5:
            return step
        step()
        return None

    # The guide

    def set_up(self, kind=None):
        """Follow the guide. The result says whether the tie-breaker was left out."""
        kind = kind or self.random.choice(KINDS)
        hosts = [self._install(number) for number in MEMBERS[: 3 if kind == "three" else 2]]
        self.site.names = {host: host.name for host in hosts}
        nodes = " ".join(f"{host.name}={host.node.address}" for host in hosts)
        for host in hosts:
            self.site.shell(host, "systemctl stop pacemaker corosync; systemctl enable pacemaker")
            self._add_password(host)
        self.run(f"corosyncctl setup --name web {nodes}{' --two-node' if kind == 'two_node' else ''}")
        if kind == "device":
            self.add_quorum_device()
        self.run("corosyncctl start --all")
        self.run("crm_attribute --name stonith-action --update off")  # The switch cannot turn a host on.
        self.run("crm_attribute --type rsc_defaults --name resource-stickiness --update 100")
        for host in hosts:
            self._add_device(host)
        self.site.create(self.first, "resources", service("service"))
        return kind == "no tie-breaker"

    def add_quorum_device(self):
        self.run(f"corosyncctl device add node{ARBITER}={self.site.lab[ARBITER].address}")
        self.has_device = True

    def choices(self):
        """Return the steps that are possible now, the quick ones repeatedly."""
        site = self.site
        steps = 3 * [self.standby, self.move, self.maintenance, self.misspell_host, self.disable_device, self.fail_start]
        steps += [self.disable_fencing, self.stop_pacemaker, self.stop_pacemaker, self.replace_host, self.restart_all]
        if "backup" not in site.services:
            steps += [self.rename_host, self.add_tied_resource]
        if CLONE not in site.services:
            steps.append(self.add_clone)
        if site.hosts[REMOTE] not in site.names:
            steps.append(self.add_remote_node)
        if len(site.members) == 2 and not self.has_device:
            steps.append(self.add_node)
        if len(site.members) == 3:
            steps += [self.keep_only_the_vote, self.keep_only_the_vote]
        return steps

    # What is forgotten

    def standby(self):
        names = [name for host, name in self.site.names.items() if host is not self.site.holder() and self.random.random() < 0.8]
        for name in names:
            self.run(f"crm_standby --node {name} --update on")
        return lambda: [self.run(f"crm_standby --node {name} --delete") for name in names]

    def move(self):
        self.run("crm_resource --resource service --move")
        return partial(self.run, "crm_resource --resource service --clear")

    def maintenance(self):
        self.run("crm_attribute --name maintenance-mode --update true")
        return partial(self.run, "crm_attribute --name maintenance-mode --delete")

    def disable_fencing(self):
        self.run("crm_attribute --name stonith-enabled --update false")
        return partial(self.run, "crm_attribute --name stonith-enabled --delete")

    def misspell_host(self):
        host = self.site.holder()
        self._point_device(host, f"{self.site.names[host]}.example.org")
        return partial(self._point_device, host, self.site.names[host])

    def disable_device(self):
        command = f"crm_resource --resource fence-{self.site.holder().name} --meta"
        self.run(f"{command} --set-parameter target-role --parameter-value Stopped")
        return partial(self.run, f"{command} --delete-parameter target-role")

    def stop_pacemaker(self, command="systemctl stop pacemaker"):
        host = self._spare()
        self.site.shell(host, command)
        self.without_pacemaker.add(host)

        def undo():
            self.site.shell(host, "systemctl unmask pacemaker; systemctl start pacemaker")
            self.without_pacemaker.remove(host)

        return undo

    def keep_only_the_vote(self):
        return self.stop_pacemaker("systemctl stop pacemaker; systemctl mask pacemaker")

    def fail_start(self):
        """Try the service on a spare node that lacks something, and move it back."""
        host = self._spare()
        self.site.shell(host, "touch /run/broken")
        self.run(f"crm_resource --resource service --move --node {self.site.names[host]}; crm_resource --wait")
        self.run("crm_resource --resource service --clear")

        def undo():
            self.site.shell(host, "rm -f /run/broken")
            self.run("crm_resource --resource service --cleanup")

        return undo

    # Changes that stay

    def restart_all(self):
        self.run("corosyncctl restart --all")

    def add_clone(self):
        self.site.services.add(CLONE)
        self.site.create(self.first, "resources", f'<clone id="clone">{service(CLONE)}</clone>')

    def add_tied_resource(self):
        self.site.services.add("backup")
        self.site.create(self.first, "resources", service("backup"))
        self.site.create(self.first, "constraints", TIE.format(self.site.names[self.random.choice(self.site.members)]))
        self.run(f"cibadmin --modify --scope configuration --xml-text '{MARK}'")

    def add_remote_node(self):
        host = self.site.install_remote_node()
        for other in (*self.site.members, host):
            self.site.shell(other, "echo key | install -m 640 -g haclient /dev/stdin /etc/pacemaker/authkey")
        self.site.shell(host, "systemctl enable --now pacemaker_remote")
        self.site.names[host] = host.name
        self.site.create(self.first, "resources", CONNECTION.format(host.name, host.node.address))
        self.settle()
        if self.random.random() < 0.6:
            self.run(f"crm_resource --resource service --move --node {host.name}; crm_resource --wait")
            self.run("crm_resource --resource service --clear")
        return self._or_forget(partial(self._add_device, host))

    def _join(self, host, name):
        peer = next(member for member in self.site.members if member is not host)
        self.site.shell(host, "systemctl stop pacemaker corosync")
        self.site.shell(peer, f"corosyncctl node add {name}={host.node.address}; corosyncctl start {name}")
        self.site.names[host], self.site.has_changed = name, True

    def add_node(self):
        host = self._install(MEMBERS[2])
        self._add_password(host)
        self._join(host, host.name)
        self.run(f"crm_resource --resource service --move --node {host.name}; crm_resource --wait")
        self.run("crm_resource --resource service --clear")
        return self._or_forget(partial(self._add_device, host))

    def replace_host(self):
        """Follow the manual, perhaps without restoring the password file."""
        host = self._spare()
        self.site.power_off(host)
        self.settle()
        self._install(host.node.number)
        forgotten = self._or_forget(partial(self._add_password, host))
        self._join(host, self.site.names[host])

        def undo():
            forgotten()
            self.run("crm_resource --cleanup")

        return undo if forgotten else None

    def rename_host(self):
        """Remove a node and add it under another name, as ``config set`` advises, perhaps without telling its fence device."""
        host = self._spare()
        peer = next(member for member in self.site.members if member is not host)
        old = self.site.names[host]
        self.site.shell(peer, f"corosyncctl stop {old}; corosyncctl node remove {old} --two-node")
        self._join(host, f"{old}-new")
        return self._or_forget(partial(self._point_device, host, f"{old}-new"))
