"""The replicated dictionary on a mixed ring of real daemons, under random faults."""

import json
import math
import signal
import sys
import time
from collections import Counter
from contextlib import ExitStack
from functools import partial
from random import Random

from corosynclab import faults, wait_until
from devtools.replication.linearizability import Grant, Operation, token_violations, violations

RESUME_SECONDS = 2.0


class Chaos:
    def __init__(self, lab, seed, folder):
        self.lab, self.random, self.folder = lab, Random(seed), folder
        self.origin = time.monotonic()
        self.counts = Counter()
        self.clients = {}
        self.heals = []
        """When the faults were undone, when the ring was known to be whole, and which of them had restarted."""
        self.restarted = set()
        self.slowest = self.slowest_restart = 0.0
        self.nodes = sorted(lab.nodes)
        for node in self.nodes:
            self.start_client(node, "create" if node == 1 else "join")

    def start_client(self, node, role="join"):
        command = [sys.executable, "-Xfaulthandler", "-m", "devtools.campaigns.replication.client", len(self.nodes), self.origin]
        self.restarted.add(node)
        command += [self.folder / "state", role]
        with (self.folder / f"{node}.history").open("a") as history, (self.folder / f"{node}.log").open("a") as log:
            self.clients[node] = self.lab[node].popen(*command, stdout=history, stderr=log)

    def check_running(self, node):
        status = self.clients[node].poll()
        assert status is None, f"the replica on node {node} exited with status {status}; see {self.folder}"

    def has_said(self, node, word):
        self.check_running(node)
        return f'{{"{word}": {self.clients[node].pid}}}' in (self.folder / f"{node}.history").read_text()

    def lines(self, node, word=""):
        return [json.loads(line) for line in (self.folder / f"{node}.history").read_text().split("\n")[:-1] if word in line]

    def wait_all(self, word):
        for node in self.nodes:
            wait_until(lambda node=node: self.has_said(node, word), f"replica {node} to have {word}; see {self.folder}")

    def wait_served(self):
        """Wait until the ring is whole, and every replica has served a call that began after that."""
        healed = time.monotonic()
        for node in self.nodes:
            self.lab[node].wait_members(set(self.nodes))
        self.wait_all("recovered")
        since, ring = 0.0, time.monotonic()
        while ring > since:  # A fault can still change the ring after it has been undone.
            since = ring
            for node in self.nodes:
                wait_until(partial(self.has_served, node, since), f"replica {node} to serve; see {self.folder}")
            ring = max(line["ring"] for node in self.nodes for line in self.lines(node, '"ring"'))
        self.heals.append((healed, since, self.restarted))
        self.restarted = set()

    def has_served(self, node, since):
        with (self.folder / f"{node}.history").open("rb") as history:
            history.seek(max(history.seek(0, 2) - 8192, 0))
            lines = map(json.loads, history.read().split(b"\n")[1:-1])
        self.check_running(node)
        return any(line.get("began", 0) > since for line in lines)

    def run(self, seconds):
        self.wait_all("recovered")
        self.full_restart()  # So that every replica has a snapshot with the ballast.
        kinds = {
            "partition": self.partition,
            "one_way": lambda node: self.lab[node].faults.mute(),
            "loss": lambda node: self.lab[node].faults.drop(100),
            "restart": self.restart,
            "pause": lambda node: faults.pause(self.clients[node].pid),
            "kill_daemon": lambda node: self.lab[node].faults.crash(),
            "pause_daemon": lambda node: self.lab[node].faults.pause(),
        }
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            chosen = self.random.sample(list(kinds), self.random.randint(1, 2))
            with ExitStack() as overlapping:
                for kind, node in zip(chosen, self.random.sample(self.nodes, 2), strict=False):
                    print(f"{time.strftime('%X')} {kind} {node}", flush=True)
                    self.counts[kind] += 1
                    overlapping.enter_context(kinds[kind](node))
                    time.sleep(self.random.uniform(0.1, 4))
            self.wait_served()
            if self.random.random() < 0.25:
                self.random.choice((self.full_restart, self.full_restart, self.power_failure))()
            time.sleep(self.random.uniform(0, 2))
        self.wait_all("recovered")
        for client in self.clients.values():
            client.send_signal(signal.SIGUSR1)
        self.wait_all("finished")
        for client in self.clients.values():
            client.send_signal(signal.SIGUSR2)
            assert client.wait(60) == 0

    def full_restart(self):
        self.counts["full_restart"] += 1
        for node in self.random.sample(self.nodes, len(self.nodes)):
            self.clients[node].terminate()
            time.sleep(self.random.choice((0, 0.3)))
        for client in self.clients.values():
            assert client.wait(60) == 0, f"a replica was not closed cleanly; see {self.folder}"
        self.start_all()
        self.wait_served()

    def power_failure(self):
        self.counts["power_failure"] += 1
        for client in self.clients.values():
            client.kill()
            client.wait()
        self.start_all()
        self.wait_served()

    def start_all(self):
        for node in self.nodes:
            self.start_client(node)

    def partition(self, node):
        return self.lab.partition([], {node, *self.random.sample(self.nodes, self.random.randrange(len(self.nodes) // 2))})

    def restart(self, node):
        """Kill a replica, sometimes again while it recovers, unless too many have no state already."""
        if sum(each == node or not self.has_said(each, "recovered") for each in self.nodes) <= len(self.nodes) // 2:
            for _ in range(self.random.randint(1, 2)):
                self.clients[node].kill()
                self.clients[node].wait()
                self.start_client(node)
                self.counts["replicas killed"] += 1
                time.sleep(self.random.uniform(0.3, 1.2))
        return faults.ActiveFault()

    def check(self):
        """Return the violations found."""
        calls, leaders, grants, problems = {}, {}, [], []
        for node in self.nodes:
            for line in self.lines(node):
                if "call" in line:
                    calls.setdefault(line.pop("call"), {"end": math.inf}).update(line)
                elif "token" in line:
                    grants.append(Grant(**line))
                elif line.get("state") == "LOST":
                    problems.append(f"node {node} reported lost state")
                elif "leads" in line and leaders.setdefault(line["leads"], line["pid"]) != line["pid"]:
                    problems.append(f"epoch {line['leads']} has two leaders")
            log = (self.folder / f"{node}.log").read_text().splitlines()
            problems += [line for line in log if " ERROR " in line]
        self.counts.update({"epochs": len(leaders), "locks granted": len(grants), "heals": len(self.heals)})
        problems += token_violations(grants) + self.check_resumption()
        history = []
        for call in calls.values():
            outcome = call.pop("error", "confirmed" if call["end"] < math.inf else "interrupted")
            self.counts[outcome] += 1
            call.pop("began", None)
            if outcome != "NotApplied":
                history.append(Operation(**call))
        problems += [f"nothing to check ({name}: 0)" for name in ("locks granted", "heals", "confirmed") if not self.counts[name]]
        return problems + [f"key {key} is not linearizable" for key in violations(history)]

    def check_resumption(self):
        """After each heal, measure from the last ring, or the last start of a replica, until the replicas have served a call.

        The limit applies to a majority, and to every replica that has kept running. A restarted one may first fetch the ballast.
        """
        lines, problems = [self.lines(node) for node in self.nodes], []
        rings = [line["ring"] for each in lines for line in each if "ring" in line]
        for healed, end, restarted in self.heals:
            formed = max(healed, *(ring for ring in rings if ring <= end))
            served = [min((line["end"] for line in each if line.get("began", 0) > formed), default=math.inf) for each in lines]
            running = [at for node, at in zip(self.nodes, served, strict=True) if node not in restarted]
            seconds = max([sorted(served)[len(served) // 2], *running]) - formed
            self.slowest, self.slowest_restart = max(self.slowest, seconds), max(self.slowest_restart, max(served) - formed)
            if seconds > RESUME_SECONDS:
                problems.append(f"the service resumed {seconds:.1f} s after the ring of {formed - self.origin:.1f} s")
        return problems
