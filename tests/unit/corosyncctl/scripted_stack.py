"""Scripted hosts with an init system and Pacemaker. They fail the test as soon as a command does something unsafe."""

from corosyncctl.change.uploads import ADDED_MARK
from corosyncctl.config_files.editor import editor
from corosyncctl.config_files.edits import NODES, settings_of
from corosyncctl.config_files.file_keys import keys_of
from corosyncctl.tool import Failed
from corosyncd import OLDEST_RELEASE, VERSION
from tests.unit.corosyncctl.scripted_cluster import PATH, Cluster

OLD, NEW = f"corosyncd {OLDEST_RELEASE}", f"corosyncd {VERSION}"
UPGRADE = ["restart", "--all", "--run", NEW]
READDRESS = ["node", "set", "n2=192.0.2.22,198.51.100.22"]
MARK = f"/etc/corosync/{ADDED_MARK}"
ONLINE = {node: ["pacemaker"] for node in (1, 2, 3)}


class Stacks(Cluster):
    def __init__(self):
        super().__init__()
        self.services = {node: ["pacemaker"] for node in self.members}
        self.installed, self.version = dict.fromkeys(self.members, OLD), dict.fromkeys(self.members, OLD)
        self.permanent, self.transient = ({node: {} for node in self.members} for _ in range(2))
        self.properties, self.records, self.reported, self.reported_by_pacemaker = {}, {}, {}, {}
        self.pacemaker_nodes, self.unclean, self.cached = set(self.members), set(), {}
        self.dc, self.stops, self.commands, self.failing_command, self.rejected = 1, [], [], set(), set()
        self.most_down, self.interrupt_at, self.interrupt_after = 0, None, False
        self.dependents, self.fences, self.failures, self.forecast = {}, {}, [], {}
        self.cibs, self.at_boot = {}, {}
        self.candidates = {("web", False): [1, 2, 3]}
        """The nodes that the scheduler would choose for each resource and role, in order of preference."""
        self.broken = set()
        """The nodes on which resources fail to start, which the scheduler learns only by trying."""
        self.accepted_resources = set()
        """The nodes that have come online out of standby."""

    def ask(self, operation, requests, done=None):
        """Interrupt the command before or after the chosen call, and let every later call through."""
        interrupt = self.interrupt_at is not None and len(self.calls) >= self.interrupt_at and requests
        if interrupt:
            self.interrupt_at = None
        replies = super().ask(operation, requests, done) if self.interrupt_after or not interrupt else {}
        down = [node for node in self.services if node not in self.members or "pacemaker" not in self.services[node]]
        self.most_down = max(self.most_down, len(down))
        if interrupt:
            raise Failed("interrupted by SIGINT")
        return replies

    def inspect(self, node, request):
        version = (self.version if node in self.members else self.installed)[node]
        state = super().inspect(node, request)
        if state["pending"] == ["nodelist"] and settings_of(PATH, self.files[node]) == settings_of(PATH, self.in_force):
            state["pending"] = []  # The order of the nodes does not matter.
        state["dependents"] = {"pacemaker": self.pacemaker(node)} | self.dependents.get(node, {})
        state["cib"] = self.cibs.get(node, {})
        return state | {"version": version, "installed": self.installed[node], "has_pacemaker": True}

    def stack_inspect(self, node, request):
        stack = {"state": self.inspect(node, request), "services": self.services[node], "configured": ["pacemaker"]}
        stack |= {"record": self.records.get(node), "enabled": True, "at_boot": self.at_boot.get(node, {})}
        stack["just_added"] = MARK in self.written.get(node, {})
        return stack | self.reported.get(node, {})

    def pacemaker(self, viewer):
        if "pacemaker" not in self.services[viewer]:
            return None
        nodes = {
            node: {
                "name": f"n{node}",
                "online": "pacemaker" in self.services[node],
                "unclean": node in self.unclean,
                "maintenance": "maintenance" in self.permanent[node],
                "resources": 1,
                "fences": self.fences.get(node, 0),
                "permanent": self.permanent[node],
                "transient": self.transient[node],
            }
            for node in self.pacemaker_nodes
        }
        view = {"nodes": nodes, "dc": f"n{self.dc}", "idle": True, "maintenance": self.in_maintenance}
        view |= {"properties": self.properties, "remembered": [node for node, calls in self.cached.items() if calls]}
        return view | {"roles": self.roles(self.broken), "failures": self.failures} | self.reported_by_pacemaker

    def roles(self, without):
        usable = [node for node in self.services if "pacemaker" in self.services[node] and node not in without]
        return [
            {"resource": name, "promoted": promoted, "nodes": [f"n{node}" for node in nodes if node in usable][:1]}
            for (name, promoted), nodes in self.candidates.items()
        ]

    def pacemaker_forecast(self, _node, request):
        after = self.roles(() if self.in_maintenance else request["nodes"])
        forecast = {"before": self.roles(self.broken), "after": after, "left_running": ["web"] * self.in_maintenance}
        return {"forecast": forecast | self.forecast}

    @property
    def in_maintenance(self):
        return self.properties.get("maintenance-mode") == "true"

    def stack_test(self, node, _request):
        if node in self.rejected:
            raise Failed("the installed daemon would not start")
        return {"how": "accepted"}

    def stack_store(self, node, request):
        self.records[node] = request.get("record")
        return {}

    def stack_stop(self, node, request):
        before = self._running_on(node)
        if "pacemaker" in request["names"]:
            self.stops.append((node, self.in_maintenance))
            self.transient[node] = {}
            self.services[node] = [name for name in self.services[node] if name != "pacemaker"]
        if "corosync" in request["names"]:
            assert "pacemaker" not in self.services[node]
            self.members.discard(node)
            self.services[node] = []
        return {"how": "stopped", "changed": self._running_on(node) != before}

    def stack_start(self, node, request):
        before = self._running_on(node)
        for name in request["names"]:
            if name == "corosync" and node not in self.members:
                self.members.add(node)
                self.version[node] = self.installed[node]
            elif name != "corosync" and name not in self.services[node]:
                assert node in self.members
                self.services[node].append(name)
                self._note_standby(node)
        return {"how": "started", "changed": self._running_on(node) != before}

    def _running_on(self, node):
        return node in self.members, [*self.services[node]]

    def stack_enable(self, node, request):
        self.at_boot[node] = self.at_boot.get(node, {}) | dict.fromkeys(request["names"], True)
        self.written.get(node, {}).pop(MARK, None)
        return {"changed": bool(request["names"])}

    def _note_standby(self, node):
        if (self.permanent[node] | self.transient[node]).get("standby") != "on":
            self.accepted_resources.add(node)

    def stack_run(self, node, request):
        assert node not in self.members
        self.commands.append(node)
        if node in self.failing_command:
            return {"status": 100, "output": ["E: broken \x1b[2J"]}
        self.installed[node] = request["command"]
        return {"status": 0, "output": []}

    def pacemaker_set(self, node, request):
        assert "pacemaker" in self.services[node]
        for each in request["attributes"]:
            number = int(each["node"][1:] or 0)
            values = (self.transient if each["transient"] else self.permanent)[number] if number else self.properties
            if each["value"] is None:
                values.pop(each["name"], None)
            else:
                values[each["name"]] = each["value"]
            if number:
                self._note_standby(number)
        return {}

    def pacemaker_forget(self, _node, request):
        node = request["node"]
        assert f"n{node}" not in self.in_force
        self.pacemaker_nodes.discard(node)
        self.cached[node] = max(self.cached.get(node, 0) - 1, 0)
        return {"how": "removed"}

    def reload(self, node, request):
        """Refuse a new address for a known node, as both daemons do."""
        old, new = (
            {each["nodeid"]: each["ring0_addr"] for each in editor(PATH, text).sections(NODES)}
            for text in (self.in_force, self.files[node])
        )
        if any(old.get(number, address) != address for number, address in new.items()):
            return {"failed": ["new config has different address"]}
        return super().reload(node, request)

    def view(self, node, voting):
        view = super().view(node, voting)
        if expected := keys_of({PATH: self.in_force}).get("quorum.expected_votes"):
            votes = view.votes._replace(expected=expected.python(), needed=expected.python() // 2 + 1)
            view = view._replace(votes=votes, quorate=votes.total >= votes.needed)
        return view

    def write(self, node, request):
        previous = dict(self.previous)
        super().write(node, request)
        if not request["backup"]:
            self.previous = previous
        return {}


def take_down(cluster, node):
    cluster.members.discard(node)
    cluster.services[node] = []
