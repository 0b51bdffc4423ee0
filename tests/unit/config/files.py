"""A valid corosync.conf to vary, and a stand-in for the host that reads it."""

from __future__ import annotations

from pathlib import Path

from corosyncd.config.load import HostFacts
from tests.support.config_files import FakeResolver

NODES = """\
nodelist {
  node {
    ring0_addr: 10.84.0.1
    name: node1
    nodeid: 1
  }
  node {
    ring0_addr: 10.84.0.2
    name: node2
    nodeid: 2
  }
}
"""
QUORUM = "quorum {\n  provider: corosync_votequorum\n}\n"


def conf(totem: str = "", more: str = QUORUM, nodes: str = NODES) -> str:
    """A good file with more lines of totem, which begin in line 4."""
    return f"totem {{\n  version: 2\n  transport: udpu\n{totem}}}\n" + nodes + more


def host(tmp_path: Path) -> HostFacts:
    return HostFacts(
        name=lambda: "node1",
        addresses=list,
        is_elsewhere=lambda _address: False,
        resolver=lambda _ip_version: FakeResolver(),
        state_directory=lambda: str(tmp_path),
    )
