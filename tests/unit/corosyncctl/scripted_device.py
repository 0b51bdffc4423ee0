"""Scripted hosts with a quorum device and its server."""

from corosyncctl.__main__ import main
from corosyncctl.agent import client, lock, session
from corosyncctl.config_files import edits
from corosyncctl.config_files.editor import editor
from corosyncctl.device import settings
from corosyncctl.device.server import Server, ServerState
from tests.unit.corosyncctl.scripted_cluster import PATH, Cluster

ADD = "device add q=203.0.113.9"
SECRET = "the-private-key"


class DeviceCluster(Cluster):
    """Adds corosync-qdevice and its server. It fails the test if the device votes while its algorithm is being changed."""

    def __init__(self):
        super().__init__()
        self.form(1, 2)
        self.running, self.certified, self.reported = {}, set(), {}
        self.server = ServerState("ca", 5403, frozenset(), False)
        self.signed = 0

    def algorithm(self):
        file = editor(PATH, self.in_force)
        return file.get(edits.DEVICE, "model") and settings.algorithm_of(file)

    def view(self, node, voting):
        view = super().view(node, voting)
        if not self.algorithm():
            return view
        votes = 1 if self.algorithm() == "ffsplit" else len(view.nodes) - 1
        cast, expected = votes * (node in self.running), len(view.nodes) + votes
        count = view.votes._replace(total=len(self.members) + cast, needed=expected // 2 + 1, expected=expected)
        count = count._replace(device="Qdevice" if cast else None, device_votes=cast)
        return view._replace(votes=count, quorate=count.total >= count.needed)

    def write(self, node, request):
        previous = dict(self.previous)
        super().write(node, request)
        if not request["backup"]:
            self.previous = previous
        return {}

    def reload(self, node, request):
        super().reload(node, request)
        assert not self.algorithm() or set(self.running.values()) <= {self.algorithm()}
        return {"failed": []}

    def retire(self, node, request):
        return super().retire(node, request) | self.device_stop(node, {"forget": True})

    def device_inspect(self, node, request):
        return {
            "missing": [],
            "unreachable_because": "",
            "refused": False,
            "authority": "ca" * (node in self.certified),
            "subject": "test" * (node in self.certified),
            "running": node in self.running,
            "algorithm": self.running.get(node, ""),
            "probed_address": request["host"] * request["probe"],
        } | self.reported.get(node, {})

    def device_request(self, _node, _request):
        self.signed += 1
        return {"request": "request"}

    def device_accept(self, node, _request):
        self.certified.add(node)
        return self.device_export(node, {})

    def device_export(self, node, _request):
        assert node in self.certified
        return {"bundle": SECRET, "authority": "ca"}

    def device_import(self, node, request):
        assert request["bundle"] == SECRET
        self.certified.add(node)
        return {}

    def device_start(self, node, request):
        changed = request["now"] and node not in self.running
        if request["now"]:
            assert node in self.certified
            self.running.setdefault(node, self.algorithm())
        return {"changed": changed}

    def device_stop(self, node, request):
        changed = node in self.running or (request["forget"] and node in self.certified)
        self.running.pop(node, None)
        self.certified -= {node} if request["forget"] else set()
        return {"changed": changed}


def installed(monkeypatch, kind=DeviceCluster):
    """Return scripted hosts that the commands reach instead of real ones."""
    scripted = kind()
    monkeypatch.setattr(client.Agents, "ask", scripted.ask)
    monkeypatch.setattr(lock.ClusterLock, "acquire", scripted.acquire)
    monkeypatch.setattr(session, "SETTLE_SECONDS", 0)
    monkeypatch.setattr(Server, "inspect", lambda _: scripted.server)
    monkeypatch.setattr(Server, "start", lambda _: scripted.calls.append(("start-server", 0)) or scripted.server)
    monkeypatch.setattr(Server, "sign", lambda *_: "certificate")
    return scripted


def run(line):
    return main(line.split())


def node_add(node):
    return f"node add n{node}=192.0.2.{node},198.51.100.{node}"
