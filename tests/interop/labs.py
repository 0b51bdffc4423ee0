"""The labs of the interop tests, and queries that work on either daemon."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from corosyncd.config.ring_parameters import DEFAULTS
from corosynclab import Lab, Node
from corosynclab.lab import merged
from corosynclab.overrides import NO_REAL_TIME
from corosynclab.waiting import execute


def upstream_is_3_2() -> bool:
    """Return whether the installed Corosync is 3.2 or later, as under devtools/with-corosync."""
    version = re.search(r"version '(\d+)\.(\d+)", execute("/usr/sbin/corosync", "-v").stdout)
    return tuple(map(int, version.groups())) >= (3, 2)


def new_lab(nodes: int, **options: Any) -> Lab:
    """Return a lab in namespaces. Under load, real-time daemons would starve their clients and use far more CPU time.

    A lab with a shortened token keeps real-time scheduling, without which a busy host makes its links time out.
    """
    is_short = options.get("totem", {}).get("token", DEFAULTS["token"]) < DEFAULTS["token"]
    return Lab(nodes, namespaces=True, **merged({} if is_short else {"system": NO_REAL_TIME}, options))


@contextmanager
def running_lab(nodes: int, **options: Any) -> Iterator[Lab]:
    """Yield a ``new_lab`` whose nodes have formed a ring."""
    with new_lab(nodes, **options) as lab:
        lab.start()
        yield lab


def use_ipv6(lab: Lab) -> None:
    for node, entry in zip(lab, lab.nodelist, strict=True):
        entry["ring0_addr"] = f"fd00:82::{node.number}"
        node.run("ip", "address", "add", f"{entry['ring0_addr']}/64", "dev", "eth0", "nodad")
    for node in lab:
        lab.configure(node)


def wait_links_up(lab: Lab, links: int) -> None:
    """Wait until every node has this many connected links to each of the others."""
    total = links * (len(lab.nodes) - 1)
    for node in lab:
        node.poll(("corosync-cfgtool", "-n"), lambda text: text.count(" connected") == total, f"{total} connected links")


def statistic(node: Node, key: str) -> int:
    return int(node.run("corosync-cmapctl", "-m", "stats", "-q", "-g", f"stats.{key}").stdout)


def ring_id(node: Node) -> str:
    """Return the ring id that the quorum service reports, or an empty string while it does not respond."""
    found = re.search(r"Ring ID: +(\S+)", node.run("corosync-quorumtool", "-s", check=False).stdout)
    return found[1] if found else ""
