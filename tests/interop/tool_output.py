"""The output of the ``corosync-*`` tools, in a form that can be compared between rings."""

from __future__ import annotations

import re

from corosynclab import Lab, Node

CMAP, CFG, QUORUM, CPG = "corosync-cmapctl", "corosync-cfgtool", "corosync-quorumtool", "corosync-cpgtool"
_KEY = re.compile(r"(\S+) \((\w+)\)(?: = (.*))?")


def mask(text: str, lab: Lab) -> str:
    """Take out what two rings cannot have in common."""
    text = text.replace(lab[1].address.removesuffix("1"), "10.82.LAB.")
    text = re.sub(r"^(Date:  +).*$", r"\1…", text, flags=re.MULTILINE)
    text = re.sub(r"^(Ring ID: +[0-9a-f]+)\.[0-9a-f]+$", r"\1.…", text, flags=re.MULTILINE)
    return re.sub(r"(stats\.ipcs\.service\d+)\.\d+\.0x[0-9a-f]+\.", r"\1.PID.POINTER.", text)


def dump(node: Node, *options: str) -> dict[str, tuple[str, str]]:
    """Every key with its type and value, as corosync-cmapctl prints them."""
    lines = mask(node.run(CMAP, *options).stdout, node.lab).splitlines()
    found = {}
    for line in lines:
        match = _KEY.fullmatch(line)
        assert match is not None, line
        found[match[1]] = (match[2], match[3])
    return found
