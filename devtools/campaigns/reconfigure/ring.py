"""One ring of the differential test: applies configurations under traffic, and reports what its nodes then show."""

import json
import re
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

from coroipc.errors import InvalidParameter, TryAgain
from corosynclab import Lab, wait_until
from corosynclab.overrides import FEW_IDLE_ROTATIONS
from devtools.campaigns.reconfigure.bounds import succeeds
from devtools.campaigns.reconfigure.edits import NETWORKS, OPTIONAL, PERMANENT
from libcfg import Cfg
from libcmap import Cmap
from libcpg import ConfigurationChange, Cpg, Deliver
from libvotequorum import Votequorum

MAP_PREFIXES = ("totem.", "nodelist.", "quorum.", "runtime.config.")


class Split(AssertionError):
    """A permanent node has left the ring."""


class Traffic:
    """Each permanent node multicasts while ``active``, five times per second, and verifies everything that it receives."""

    def __init__(self, lab, stack):
        self._lab = lab
        self._clients = {node: stack.enter_context(lab[node].connect(Cpg)) for node in PERMANENT}
        for cpg in self._clients.values():
            wait_until(lambda cpg=cpg: succeeds(cpg.join, "traffic"), "the join", lab.logs)
        wait_until(lambda: len(cpg.membership("traffic")) == len(PERMANENT), "the group", lab.logs)
        self.sent = dict.fromkeys(PERMANENT, 0)
        self._received = {(node, sender): 0 for node in PERMANENT for sender in PERMANENT}
        self.active = False
        self._stop = threading.Event()
        self._task = stack.enter_context(ThreadPoolExecutor(1)).submit(self._run)
        stack.callback(self._stop.set)

    @staticmethod
    def _content(number):
        return b"%08d" % number * 800

    def _run(self):
        while not self._stop.wait(0.2):
            for node, cpg in self._clients.items():
                self.sent[node] += self.active and succeeds(cpg.mcast, self._content(self.sent[node]))
                for event in cpg.events(0.0):
                    if isinstance(event, Deliver):
                        assert event.data == self._content(self._received[node, event.nodeid]), "lost or corrupt message"
                        self._received[node, event.nodeid] += 1
                    elif isinstance(event, ConfigurationChange) and event.left:
                        raise Split(f"node {node} lost {event.left}\n{self._lab.logs()}")

    def wait_delivery(self):
        """Wait until every node has received a new message from every node."""
        goal = dict(self.sent)

        def delivered():
            if self._task.done():
                self._task.result()
            return all(count > goal[sender] for (_node, sender), count in self._received.items())

        wait_until(delivered, "traffic", self._lab.logs)


class Ring:
    def __init__(self, lab, traffic):
        self.lab = lab
        self.traffic = traffic

    def predict(self):
        """Return node 1's dry run. It is forced, because the reloads here do not pass the guard."""
        command = (sys.executable, "-m", "corosyncctl", "reload", "--dry-run", "--force", "--json")
        return json.loads(self.lab[1].run(*command, check=False).stdout)

    def prepare(self, configuration):
        """Do what precedes the reload."""
        if configuration.stop_first and self._is_surplus(configuration):
            self.lab[OPTIONAL].stop()
            self.lab.wait_ring(PERMANENT)
        write(self.lab, configuration)

    def reload(self, configuration, requester):
        """Reload from one node, start or stop the optional node, and return whether the reload was accepted."""
        lab = self.lab
        self.traffic.active = True
        self.traffic.wait_delivery()
        try:
            with lab[requester].connect(Cfg) as cfg:
                wait_until(lambda: succeeds(cfg.reload_configuration), "the reload", lab.logs)
            accepted = True
        except InvalidParameter:
            accepted = False
        if self._is_surplus(configuration):
            lab.wait_ring(PERMANENT)
            lab[OPTIONAL].kill()
        self.traffic.wait_delivery()
        self.traffic.active = False
        if OPTIONAL in configuration.votes and lab[OPTIONAL].process is None:
            lab.start(OPTIONAL)
        return accepted

    def _is_surplus(self, configuration):
        return OPTIONAL not in configuration.votes and self.lab[OPTIONAL].process is not None

    def observe(self, number):
        """Return a node's membership, votes, sockets, links and map, with addresses that do not depend on the lab."""
        node = self.lab[number]
        seen = {}
        with suppress(TryAgain), node.connect(Cmap) as cmap, node.connect(Votequorum) as votequorum, node.connect(Cfg) as cfg:
            ring, info = node.membership(), votequorum.getinfo()
            members = sorted(ring.members) if ring else []
            seen = {"members": members, "quorate": ring and ring.quorate}
            seen |= {name: getattr(info, name) for name in ("votes", "expected_votes", "total_votes", "quorum")}
            seen["sockets"] = sorted(line.split()[3] for line in node.run("ss", "-Huan").stdout.splitlines())
            peers = [cfg.node_status(peer).links for peer in PERMANENT if peer != number]
            peers += [cfg.node_status(OPTIONAL).links] if OPTIONAL in members and number != OPTIONAL else []
            seen["connected"] = [link for link in range(8) if all(peer[link].connected for peer in peers)]
            seen |= {key: value.value for prefix in MAP_PREFIXES for key, value in cmap.items(prefix)}
        return {key: re.sub(r"\b(10\.\d+)\.\d+\.", r"\1.x.", str(value)) for key, value in seen.items()}


def write(lab, configuration):
    lab.write_key(configuration.key)
    for node in lab:
        if node.number in configuration.votes:  # A removed node keeps its old file.
            lab.configure(node, **configuration.sections(lab.network.addresses))


@contextmanager
def started(upstream, configuration):
    """Yield a running Ring in which these nodes are upstream's."""
    with Lab(OPTIONAL, namespaces=True, links=NETWORKS, upstream=upstream, totem=FEW_IDLE_ROTATIONS) as lab, ExitStack() as stack:
        # Without link 0, upstream finds the local node only by name, and the nodes of a lab share one host name.
        hosts = lab.folder / "hosts"
        hosts.write_text("".join(f"{node.address} node{node.number}\n" for node in lab))
        for node in lab:
            node.run("mount", "--bind", hosts, "/etc/hosts")
        write(lab, configuration)
        lab.start(*configuration.running)
        yield Ring(lab, Traffic(lab, stack))
