"""Scripted hosts for the commands that change the configuration."""

import base64
import hashlib
import json

from corosyncctl.agent import client, lock
from corosyncctl.agent.protocol import HostFailure
from corosyncctl.cluster.codec import decode, encode
from corosyncctl.cluster.prediction import weights
from corosyncctl.cluster.snapshot import ObservedLink, ObservedNode, Snapshot, Votes
from corosyncctl.cluster.timers import Timers
from corosyncctl.commands import agent
from corosyncctl.commands.new_cluster import NewNode, configuration
from corosyncctl.config_files.editor import editor
from corosyncctl.config_files.edits import NODES, addresses_of
from corosyncctl.config_files.file_keys import all_keys_of, keys_of
from corosyncctl.ssh import Reply
from corosyncd import VERSION

PATH = "/etc/corosync/corosync.yaml"


def file_of(*ids, two_node=False):
    nodes = [NewNode(f"n{id}", (f"192.0.2.{id}", f"198.51.100.{id}")) for id in ids]
    return configuration(nodes, "test", two_node=two_node).replace("totem:\n", "totem:\n  config_version: 7\n")


FILE = file_of(1, 2, 3)


class Cluster:
    """Hosts as their agents would report them; the command runs on the first. A reload always takes effect."""

    def __init__(self):
        self.form(1, 2, 3)
        self.cut_off = set()
        self.links_up, self.extra, self.failing, self.calls = {0, 1}, {}, set(), []
        self.previous, self.keys, self.users, self.checked, self.written = {}, {}, {}, {}, {}

    def form(self, *ids, two_node=False):
        self.in_force = file_of(*ids, two_node=two_node)
        self.files, self.members = dict.fromkeys(ids, self.in_force), set(ids)

    def acquire(self, locking):
        self.calls.append(("lock", sorted(host.name for host in locking)))
        return {host: Reply("", "No route", unreachable=True) for host in locking if ("lock", host.id) in self.failing}

    def ask(self, operation, requests, done=None):
        replies = {}
        for host, request in requests.items():
            node = host.id or 1
            self.calls.append((operation.name, node))
            if (operation.name, node) in self.failing:
                replies[host] = HostFailure("No route")
            else:
                reply = getattr(self, operation.name.replace("-", "_"))(node, encode(request))
                replies[host] = decode(operation.reply, json.loads(json.dumps(reply)))
            if done:
                done(host, replies[host])
        return replies

    def view(self, node, voting):
        votes, two_node = weights(voting), "quorum.two_node" in voting or ("stand-alone", node) in self.calls
        ring = self.cut_off if node in self.cut_off else self.members - self.cut_off
        links = {id: tuple(ObservedLink(link, "", link in self.links_up and id in ring) for link in (0, 1)) for id in votes}
        nodes = tuple(ObservedNode(id, f"n{id}", id in ring, 1, links[id], 1, 7) for id in votes)
        expected = max(sum(votes.values()), len(ring))
        count = Votes(len(ring), 1 if two_node else expected // 2 + 1, expected, None, 0, ("two_node",) * two_node)
        return Snapshot("test", node, count.total >= count.needed, 1, 4, count, nodes, 1, 0, 0)

    def inspect(self, node, _request):
        state = {"version": f"corosyncd {VERSION}", "daemon": "stopped", "snapshot": None, "node": node, "default_file": PATH}
        state |= {"dependents": {}, "cib": {}, "pacemaker_files": {}}
        if node in self.members:
            voting = keys_of({PATH: self.in_force})
            state |= {"daemon": "running", "snapshot": self.view(node, voting).as_json()}
            state["voting"] = {key: value.python() for key, value in voting.items()}
            state["voting"]["runtime.config.totem.token"] = Timers.of(all_keys_of({PATH: self.in_force})).ring_ms
        for name, files in (("files", self.files), ("previous_files", self.previous)):
            state[name] = {PATH: files[node]} if node in files else {}
        key = self.keys.get(node)
        pending = ["nodelist"] if node in self.members and keys_of(state["files"]) != voting else []
        state |= {"key_file": "/key", "key_digest": key and hashlib.sha256(key).hexdigest(), "proxmox": False}
        return state | {"users": self.users.get(node, {}), "errors": [], "pending": pending, "needs_restart": []} | self.extra

    def check(self, node, request):
        links = {each["nodeid"]: list(addresses_of(each)) for each in editor(PATH, request["files"][PATH]).sections(NODES)}
        return {"errors": [], "links": links, "consequences": {}} | self.checked.get(node, {})

    def write(self, node, request):
        files = {path: base64.b64decode(each["data"]) for path, each in request["files"].items()}
        self.written.setdefault(node, {}).update(files)
        if node in self.files:
            self.previous[node] = self.files[node]
        self.files[node] = files[PATH].decode()
        self.keys[node] = files.get("/key", self.keys.get(node))
        return {}

    def key(self, node, _request):
        return {"data": base64.b64encode(self.keys[node]).decode()}

    def reload(self, node, _request):
        self.in_force = self.files[node]
        return {"failed": []}

    def start(self, node, _request):
        changed = node not in self.members
        self.members.add(node)
        self.in_force = self.in_force or self.files[node]
        return {"how": "started", "changed": changed}

    def retire(self, node, _request):
        self.members.discard(node)
        self.files.pop(node, None)
        return {}

    def stand_alone(self, _node, _request):
        return {}

    def changes(self):
        return [call for call in self.calls if call[0] != "lock" and agent.HANDLERS[call[0]].operation.needs_lock]


def scripted(monkeypatch, kind):
    cluster = kind()
    monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
    monkeypatch.setattr(client.Agents, "ask", cluster.ask)
    monkeypatch.setattr(lock.ClusterLock, "acquire", cluster.acquire)
    return cluster
