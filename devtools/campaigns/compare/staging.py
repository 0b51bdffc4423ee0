"""Applies the faults that only the comparison uses. ``Timeline`` applies those that all campaigns share."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from corosynclab import Lab, Node, faults
from corosynclab.faults import ActiveFault
from corosynclab.waiting import execute
from corosyncsim.plan import listing
from corosyncsim.plan.faults import TYPE_NAMES
from devtools.campaigns.compare.host import OWN_SESSION
from devtools.campaigns.plan import Fault, Kind

CLIENT_FAULTS: Final = frozenset({Kind.KILL_PROGRAM, Kind.PAUSE_PROGRAM, Kind.END_PROGRAM, Kind.STREAM})
UNUSED_ID: Final = 60
TOTEM_HEADER_BIT: Final = 8 * (8 + 14)
"""Where a Totem frame begins in an unencrypted datagram: after the UDP and knet headers."""
STORM: Final = (
    "table ip storm { chain out { type filter hook output priority 0; "
    'oifname "eth0" udp dport 5405 numgen random mod 100 < 10 dup to ip daddr; }; '
    "chain in { type filter hook input priority 0; udp dport 5405 numgen random mod 100 < 2 @th,320,16 set 0; }; }"
)
"""Duplicates 10 % of the ring's datagrams, and damages 2 %."""


class Staging:
    """Client faults strike the members of a second process group, so that the observers keep measuring."""

    def __init__(self, lab: Lab, planned: Sequence[Fault], observer: Path) -> None:
        self._lab = lab
        self._members = [lab[entry["nodeid"]] for entry in lab.nodelist]
        self._clients: dict[int, subprocess.Popen[str]] = {}
        if fault := next((fault for fault in planned if fault.kind in CLIENT_FAULTS), None):
            for node in self._members:
                arguments = map(str, (node.number, 1, 0, 64, fault.detail, 1000, fault.seconds, "struck"))
                self._clients[node.number] = node.popen(OWN_SESSION, observer, "traffic", *arguments, stdout=subprocess.DEVNULL)

    def apply(self, fault: Fault) -> ActiveFault | None:
        """Return None if the fault cannot be applied."""
        lab, node = self._lab, self._lab[fault.nodes[0]]
        peers = [peer for peer in self._members if peer is not node]
        match fault.kind:
            case kind if kind in CLIENT_FAULTS:
                return self._apply_to_client(kind, self._clients[node.number])
            case Kind.OVERLOAD:
                return node.faults.overload()
            case Kind.FORCE_GATHER:
                node.run("corosync-cmapctl", "-s", "runtime.force_gather", "str", "yes")
                return ActiveFault()
            case Kind.ROTATE_KEY:
                lab.write_key(os.urandom(256))
                node.popen("corosync-cfgtool", "-R")
                return ActiveFault()
            case Kind.WRONG_LIST:
                self._reload(node, wrong_list(lab.nodelist, node.number, str(fault.detail)))
                return ActiveFault(lambda: self._reload(node, lab.nodelist))
            case Kind.NEWCOMER:
                return self._add_node(peers)
            case Kind.CUT_DEVICE:
                return lab.separate(fault.nodes, [len(lab.nodes)])
            case Kind.BLACKHOLE_OUTBOUND:
                return _drop_at(peers, node, f"udp length > {fault.detail}")
            case Kind.SHALLOW_QUEUE:
                return self._slow_port(node, int(fault.detail))
            case Kind.POLICER:
                return node.faults.rule(f'iifname "eth0" limit rate over 4000/second burst {fault.detail} packets drop')
            case Kind.MUTE_FRAMES:
                header = f"0x70c003{TYPE_NAMES.index(fault.detail):02x}"  # The magic number, the version and the type.
                return _drop_at(peers, node, f"meta l4proto udp @th,{TOTEM_HEADER_BIT},32 {header}")
            case Kind.STORM:
                node.run("nft", STORM)
                return ActiveFault.of(
                    ActiveFault(lambda: node.run("nft", "delete table ip storm")), lab.degrade(node.number, float(fault.detail))
                )
        return None

    def _apply_to_client(self, kind: Kind, client: subprocess.Popen[str]) -> ActiveFault | None:
        if client.poll() is not None:
            return None
        match kind:
            case Kind.KILL_PROGRAM:
                return faults.kill(client.pid)
            case Kind.PAUSE_PROGRAM:
                return faults.pause(client.pid)
            case Kind.END_PROGRAM:
                client.terminate()
            case Kind.STREAM:
                print(file=client.stdin, flush=True)
        return ActiveFault()

    def _slow_port(self, node: Node, queue_bytes: int) -> ActiveFault:
        network = self._lab.network
        qdisc, port = ("tc", "-n", network.switch, "qdisc"), ("dev", network.cable(node.number), "root")
        execute(*qdisc, "add", *port, "tbf", "rate", "100mbit", "burst", "6k", "limit", str(queue_bytes))
        return ActiveFault(lambda: execute(*qdisc, "delete", *port))

    def _add_node(self, informed: Sequence[Node]) -> ActiveFault:
        """Start a node that only some members list. It dies in the end, because a stalled ring delivers no reload."""
        lab = self._lab
        newcomer = lab[len(self._members) + 1]
        entry = {"ring0_addr": newcomer.address, "name": "newcomer", "nodeid": newcomer.number}
        for node in (*informed, newcomer):
            lab.configure(node, nodelist={"node": [*lab.nodelist, entry]})
        informed[0].popen("corosync-cfgtool", "-R")
        newcomer.start()
        return ActiveFault(newcomer.kill)

    def _reload(self, node: Node, nodelist: list[dict[str, Any]]) -> None:
        self._lab.configure(node, nodelist={"node": nodelist})
        node.popen("corosync-cfgtool", "-R")  # It blocks while the ring is down.


def _drop_at(receivers: Sequence[Node], sender: Node, match: str) -> ActiveFault:
    """Drop at the receivers, because a local drop would make ``sendmsg`` fail."""
    return ActiveFault.of(*(node.faults.rule_for(sender.number, rule=f"{match} drop") for node in receivers))


def wrong_list(nodelist: Sequence[dict[str, Any]], number: int, mistake: str) -> list[dict[str, Any]]:
    """Return the nodelist of node ``number`` with one of the simulator's mistakes."""
    entries = [dict(entry) for entry in nodelist]
    own, one, two = (entries[(number - 1 + offset) % len(entries)] for offset in range(3))
    match mistake:
        case listing.OWN_ID:
            own["nodeid"] = UNUSED_ID
        case listing.OTHER_ID:
            one["nodeid"] = UNUSED_ID
        case listing.OWN_SWAPPED:
            own["nodeid"], one["nodeid"] = one["nodeid"], own["nodeid"]
        case listing.OTHERS_SWAPPED:
            one["nodeid"], two["nodeid"] = two["nodeid"], one["nodeid"]
        case listing.ADDRESS:
            one["ring0_addr"] = two["ring0_addr"]
        case listing.MISSING:
            entries.remove(one)
        case listing.EXTRA:
            subnet = own["ring0_addr"].rpartition(".")[0]
            entries.append({"ring0_addr": f"{subnet}.{UNUSED_ID}", "name": "extra", "nodeid": UNUSED_ID})
        case listing.ORDER:
            entries.reverse()
        case _:
            raise ValueError(f"expected one of the simulator's mistakes, got {mistake!r}")
    return entries
