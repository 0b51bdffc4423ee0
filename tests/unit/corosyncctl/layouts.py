"""One configuration in each layout that the editors must preserve."""

import pytest

CONF = """\
# The cluster.
totem {
\tversion: 2
\tinterface {
\t\tlinknumber: 1
\t}
}
nodelist {
\t# Rack 1.
\tnode {
\t\tring0_addr: 10.0.0.1
\t\tname: a
\t\tnodeid: 1
\t}

\tnode {
\t\tring0_addr: 10.0.0.2
\t\tname: b
\t\tnodeid: 2
\t}
}
quorum {
\tprovider: corosync_votequorum
\ttwo_node: 1
}
"""
BLOCK = """\
totem:
  version: 2  # Always.
  interface:
  - linknumber: 1
nodelist:
  node:
  # Rack 1.
  - ring0_addr: 10.0.0.1  # eth0
    name: a
    nodeid: 1
  - ring0_addr: 10.0.0.2
    name: "b"
    nodeid: 2

# Votes.
quorum:
  provider: corosync_votequorum
  two_node: 1
"""
INLINE = """\
totem: {version: 2, interface: [{linknumber: 1}]}  # Always.
nodelist:
  node:
    - {ring0_addr: 10.0.0.1, name: a, nodeid: 1}  # Rack 1.
    - {ring0_addr: 10.0.0.2, name: b, nodeid: 2}
quorum: {provider: corosync_votequorum, two_node: 1}
"""
FLOW = """\
totem: {interface: {linknumber: 1}, version: 2}
nodelist: {node: [{ring0_addr: 10.0.0.1, name: a, nodeid: 1},
                  {ring0_addr: 10.0.0.2, name: b, nodeid: 2}]}  # Rack 1.
quorum: {provider: corosync_votequorum, two_node: 1}
"""
FILES = {"a.conf": CONF, "crlf.conf": CONF.replace("\n", "\r\n"), "block.yaml": BLOCK, "inline.yaml": INLINE, "flow.yaml": FLOW}
FILES |= {
    "cr.yaml": BLOCK.replace("\n", "\r"),
    "crlf.yaml": "\ufeff" + BLOCK.replace("\n", "\r\n"),
    "folded.yaml": BLOCK.replace("provider: ", "provider: >-\n    ") + "logging:\n  debug: off\n",
    "anchors.yaml": BLOCK.replace("- ring0_addr: 10.0.0.2", "- &b\n    ring0_addr: 10.0.0.2"),
    "repeated.conf": "quorum.other {\n}\n# Caf\udce9 \u00e9\n" + CONF + "totem {\n\ttoken: 3000\n}\n",
}
layouts = pytest.mark.parametrize("name", FILES)
