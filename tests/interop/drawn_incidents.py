"""Scores the diagnosis on incidents drawn from seeds: ``python -m tests.interop.drawn_incidents FIRST COUNT``, as root.

A seed draws a cluster and up to two faults on different nodes. ``status`` and ``doctor`` run on every node, and
``explain --ssh`` on one. Every fifth seed is a healthy cluster.
"""

import os
import signal
import sys
import time
from collections import Counter
from random import Random

from corosynclab import wait_until
from tests.interop.operated import operated

SETTLE_SECONDS = 9
"""Longer than the token and consensus timeouts, and than a link takes to go down."""
VAGUE = {"node-silent", "node-unresponsive", "node-missing"}
CONSEQUENCES = {"no-quorum", "quarantined", "node-unstable", "split-brain", "split-brain-possible"}


def restart(lab, node, **changes):
    node.stop()
    lab.configure(node, **changes)
    node.start()


def wrong_key(lab, node):
    node.key_file.write_bytes(os.urandom(256))
    restart(lab, node)


def firewall(_lab, node):
    node.faults._rule("udp dport 5405-5406 drop")
    node.faults.mute()


def power_off(_lab, node):
    node.faults.unplug()
    node.kill()
    (node.folder / "off").touch()


def lose_key(_lab, node):
    node.stop()
    node.key_file.unlink()


def other_port(lab, node):
    links = range(len(lab.network.addresses(node.number)))
    restart(lab, node, totem={"interface": [{"linknumber": link, "mcastport": 5500 + link} for link in links]})


def crash_loop(_lab, node):
    for _ in range(3):
        node.kill()
        node.start()
        time.sleep(SETTLE_SECONDS / 2)


def block_pair(lab, node):
    other = lab[node.number % len(lab.nodelist) + 1]
    node.faults.block(other.number)
    other.faults.block(node.number)


def black_hole(_lab, node):
    for hook in ("input", "output"):
        node.faults._rule("meta length > 1200 drop", hook)


FAULTS = {
    # How to stage it, the ids that name its cause, and further ids that are true of it from some node.
    "stop": (lambda _, node: node.stop(), "daemon-stopped daemon-down", ""),
    "kill": (lambda _, node: node.kill(), "daemon-crashed daemon-down", ""),
    "pause": (lambda _, node: node.signal(signal.SIGSTOP), "daemon-hung", ""),
    "power off": (power_off, "node-silent node-missing", ""),
    "unplug": (lambda _, node: node.faults.unplug(), "no-carrier", ""),
    "lose address": (lambda _, node: node.run("ip", "address", "flush", "dev", "eth0"), "address-missing", ""),
    "firewall": (firewall, "firewall", ""),
    "inbound firewall": (lambda _, node: node.faults._rule("udp dport 5405-5406 drop"), "firewall", ""),
    "restart behind a firewall": (
        lambda lab, node: (node.stop(), firewall(lab, node), node.start()),
        "firewall",
        "daemon-stopped",
    ),
    "wrong key": (wrong_key, "key-mismatch", "daemon-stopped"),
    "other cipher": (lambda lab, node: restart(lab, node, totem={"crypto_cipher": "aes128"}), "key-mismatch", "daemon-stopped"),
    "other port": (other_port, "settings-mismatch", "daemon-stopped"),
    "crash loop": (crash_loop, "crash-loop node-flapping node-unstable quarantined", "daemon-crashed daemon-down"),
    "one pair blocked": (
        block_pair,
        "broken-pair quarantined network-failed link-down",
        "not-joining ring-stalled ring-unstable",
    ),
    "MTU black hole": (black_hole, "path-mtu", ""),
    "other token": (lambda lab, node: restart(lab, node, totem={"token": 3000}), "config-differs", ""),
    "typo": (
        lambda _, node: node.file.write_text(node.file.read_text().replace("token: 2000", "token: 2o00")),
        "config-invalid",
        "",
    ),
    "key deleted": (lose_key, "config-invalid", "daemon-stopped daemon-down"),
}


LATENT = {"other token", "typo", "MTU black hole"}
"""A node cannot see these from its daemon alone."""


def draw(seed):
    """Return the arguments of ``operated``, and the faults by node."""
    random = Random(seed)
    count = random.choice((2, 3, 3, 3, 4))
    quorum = random.choice(
        {2: ({"two_node": 1}, {"auto_tie_breaker": 1}), 3: ({}, {"wait_for_all": 1}), 4: ({}, {"auto_tie_breaker": 1})}[count]
    )
    layout = {"nodes": count, "links": random.choice((1, 2)), "quorum": quorum}
    layout["upstream"] = [number for number in range(1, count + 1) if random.random() < 0.3]
    struck = random.sample(range(1, count + 1), random.choice((1, 2)) if count > 2 else 1) if seed % 5 else []
    return layout, {number: random.choice(list(FAULTS)) for number in struck}


def observe(layout, faults):
    """Return the findings by node and command."""
    with operated(**layout) as cluster:
        lab = cluster.lab
        cluster.stand_in_for_ssh()
        lab.start()
        wait_until(lambda: all("disconnected" not in node.run("corosync-cfgtool", "-s").stdout for node in lab), "all links")
        try:
            for number, name in faults.items():
                FAULTS[name][0](lab, lab[number])
            time.sleep(SETTLE_SECONDS * bool(faults))
            asked = [
                (node.number, line)
                for node in lab
                for line in ("status", "doctor")
                if faults.get(node.number) not in ("power off", "pause")
            ]
            asked.append((next(node.number for node in lab if node.number not in faults), "explain --ssh"))
            return {(number, line): cluster.json(number, line)["diagnosis"] for number, line in asked}
        finally:
            for number, name in faults.items():
                if name == "pause":
                    lab[number].signal(signal.SIGCONT)


def concerned(finding):
    return finding["observer"], *finding["nodes"], *(link["node"] for link in finding["links"])


def judge(faults, answers):
    """Yield a verdict and its detail for each shortcoming."""
    true = VAGUE.union(CONSEQUENCES, *(" ".join(FAULTS[name][1:]).split() for name in faults.values())) if faults else set()
    for (number, line), found in answers.items():
        if not found and faults and ("ssh" in line or set(faults.values()) - LATENT):
            yield "called healthy", f"{line} on node{number}"
        yield from (("wrong", f"{line} on node{number}: {each['summary']}") for each in found if each["id"] not in true)
        for struck, name in faults.items() if "ssh" in line else ():
            if not any(
                each["id"] in FAULTS[name][1].split() and (len(faults) == 1 or struck in concerned(each)) for each in found
            ):
                yield "cause missed", f"{name}: {[each['summary'] for each in found]}"


def main(first, count):
    totals = Counter()
    for seed in range(first, first + count):
        layout, faults = draw(seed)
        shortcomings = list(judge(faults, observe(layout, faults)))
        print(seed, layout, faults, *(f"\n    {verdict}: {detail}" for verdict, detail in shortcomings), flush=True)
        totals.update({"incidents" if faults else "healthy clusters", *(verdict for verdict, _ in shortcomings)})
    print(dict(totals))
    return int(bool(totals.keys() - {"incidents", "healthy clusters"}))


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
