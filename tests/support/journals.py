"""Writes the journals of a three-node Corosync cluster, in which node 3 has trouble."""

from datetime import UTC, datetime, timedelta

ALL, REST = (1, 2, 3), (1, 2)
LOST = "peer is no longer part of the cluster"


def _ids(nodes):
    return " ".join(map(str, nodes))


class Journals:
    """The hosts' names do not reveal their ids. Every method returns the object."""

    def __init__(self, begin=datetime(2025, 6, 2, 8, tzinfo=UTC)):
        self.hosts = {1: "oak", 2: "elm", 3: "fir"}
        self.entries = {node: [] for node in ALL}
        self.now, self._sequence, self._pid = begin, 8, dict.fromkeys(ALL, 700)
        self.start(*ALL).join(*ALL).wait(3598)

    def lines(self, node, stamp="%Y-%m-%dT%H:%M:%S%z", ahead=0):
        return [
            f"{time + timedelta(seconds=ahead):{stamp}} {self.hosts[node]} {tag}: {text}\n" if tag else f"{text}\n"
            for time, tag, text in self.entries[node]
        ]

    def files(self, nodes=ALL, **layout):
        return {f"{self.hosts[node]}.log": "".join(self.lines(node, **layout)) for node in nodes}

    def wait(self, seconds):
        self.now += timedelta(seconds=seconds)
        return self

    def quiet(self):
        """Begin the logs long after the cluster's start, when only other programs log."""
        self.entries = {node: [] for node in ALL}
        return self.wait(-60).idle(60)

    def idle(self, seconds, nodes=ALL):
        for _ in range(seconds // 10):
            self.wait(10).say(nodes, "backup[64]", "nothing to do")
        return self

    def links_down(self, *pairs):
        for one, other in pairs:
            self.daemon([one], f"link: host: {other} link: 0 is down", "KNET")
            self.daemon([other], f"link: host: {one} link: 0 is down", "KNET")
        return self.wait(1)

    def stop_second(self):
        """Node 2 stops while node 3 is down, which leaves node 1 without quorum."""
        self._sequence += 4
        self.daemon([2], "Node was shut down by a signal", "MAIN")._ring([1], [1], "left: 2")
        self.daemon([1], "This node is within the non-primary component and will NOT provide any services.", "QUORUM")
        return self.daemon([2], "Corosync Cluster Engine exiting normally", "MAIN")

    def say(self, nodes, tag, text):
        for node in nodes:
            self.entries[node].append((self.now, tag, text))
        return self

    def daemon(self, nodes, text, subsystem="TOTEM"):
        for node in nodes:
            self.say([node], f"corosync[{self._pid[node]}]", f"  [{subsystem:6}] {text}")
        return self

    def _ring(self, nodes, members, change, failed=()):
        self.daemon(nodes, f"A new membership ({min(members)}.{self._sequence:x}) was formed. Members {change}")
        self.daemon(nodes if failed else (), f"Failed to receive the leave message. failed: {_ids(failed)}")
        if failed and len(members) == 1:
            self.daemon(nodes, "This node is within the non-primary component and will NOT provide any services.", "QUORUM")
        return self.daemon(nodes, f"Members[{len(members)}]: {_ids(members)}", "QUORUM")

    def start(self, *nodes):
        self._sequence += 5
        for node in nodes:
            self._pid[node] += node
            self.daemon([node], "Corosync Cluster Engine 3.1.7 starting up", "MAIN")._ring([node], [node], f"joined: {node}")
        return self.wait(2)

    def join(self, *nodes):
        self._sequence += 4
        for node in ALL:
            self._ring([node], ALL, f"joined: {_ids(sorted(set(ALL) - {node}) if node in nodes else nodes)}")
        return self

    def split(self, *sides):
        """These sides time out and form rings. Any other node logs nothing."""
        running = [node for side in sides for node in side]
        self.wait(3).daemon(running, "Token has not been received in 2737 ms")
        self.wait(1).daemon(running, "A processor failed, forming new configuration: token timed out (3650ms)").wait(4)
        self._sequence += 4
        for side in sides:
            lost = sorted(set(ALL) - set(side))
            self._ring(side, side, f"left: {_ids(lost)}", lost)
        return self

    def stop(self, *, alone=False):
        self._sequence += 4
        self.daemon([3], "Node was shut down by a signal", "MAIN")._ring(() if alone else REST, REST, "left: 3")
        return self.daemon([3], "Corosync Cluster Engine exiting normally", "MAIN")

    def resume(self):
        self.wait(22).daemon([3], "Corosync main process was not scheduled for 30000.0 ms (threshold is 2920.0 ms).", "MAIN")
        self.daemon([3], "A processor failed, forming new configuration: token timed out (3650ms)")
        self._sequence += 4
        return self._ring(REST, ALL, "joined: 3")._ring([3], ALL, "joined: 1 2 left: 1 2", REST)

    def condemn(self, reason=LOST):
        self.say([1], "pacemaker-schedulerd[40]", f" warning: Cluster node fir will be fenced: {reason}")
        return self.say([1], "pacemaker-controld[41]", " notice: Requesting fencing (reboot) of node fir")

    def fence(self, result="OK (complete)"):
        return self.wait(2).say(
            REST, "pacemaker-fenced[42]", f" notice: Operation 'reboot' targeting fir by elm for a@oak: {result}"
        )

    def boot(self, *nodes):
        return self.wait(80).say(nodes, "kernel", "Linux version 6.1.0").wait(9)

    def restart(self):
        return self.wait(5).start(3).join(3)
