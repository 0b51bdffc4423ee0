"""One corosync.conf for both daemons: what Corosync accepts, the resulting keys, and a ring started from it."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from corosyncd.config.load import load
from corosynclab import Lab, Node
from corosynclab.lab import corosync_conf
from tests.interop.labs import upstream_is_3_2

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

HOST = os.uname().nodename
TOTEM = "totem {\n  version: 2\n"
NODES = f"nodelist {{\n  node {{\n    ring0_addr: 127.0.0.1\n    nodeid: 1\n    name: {HOST}\n  }}\n}}\n"
GOOD = TOTEM + "}\n" + NODES


def totem(lines: str) -> str:
    return f"{TOTEM}{lines}\n}}\n{NODES}"


ACCEPTED = {
    "Windows' ends of lines": GOOD.replace("\n", "\r\n"),
    "no end of the last line": GOOD.rstrip("\n"),
    "a colon before the brace": GOOD.replace("totem {", "totem: {"),
    "no blank before the brace": GOOD.replace("totem {", "totem{"),
    "a brace as a value": totem("cluster_name: }"),
    "colons in a value": totem("cluster_name:: a:b"),
    "no value": totem("cluster_name:"),
    "no key": totem(":x"),
    "a colon as a key": totem(": x"),
    "the longest line": totem("cluster_name: " + "a" * 496),
    "zeros at the end": GOOD + "\0" * 2000,
    "Latin-1": totem("cluster_name: caf\udce9"),
    "an unknown key": totem("foo: 1"),
    "an unknown section": GOOD + "foo {\n  a: 1\n}\n",
    "a number with zeros and a sign": totem("token: +01000"),
    "a wrong word for a flag": totem("block_unlisted_ips: maybe"),
    "a dotted section": TOTEM + "}\n" + NODES.replace("nodelist {\n  node {", "nodelist.node {")[:-2],
    "a section twice": GOOD + "totem {\n  token: 1000\n}\n",
    "a key twice": totem("token: 2000\ntoken: 1000"),
    "a large window": totem("window_size: 5000"),
    "an old interface": totem("interface {\n  ringnumber: 0\n  bindnetaddr: localhost\n  mcastaddr: 10.0.0.1\n}"),
    "a section in place of a value": totem("token {\n  a: 1\n}"),
    "a value in place of a section": GOOD + "logging: 5\n",
    "an address that no interface has": GOOD.replace("127.0.0.1", "10.99.1.1"),
}
REFUSED = {
    "a brace on its own line": GOOD.replace("totem {", "totem\n{"),
    "a section on one line": GOOD + "a { b: c }\n",
    "a comment behind a number": totem("token: 1000 # x"),
    "a brace in a value": totem("cluster_name: a{b"),
    "a lone word": totem("hello"),
    "one brace too many": GOOD + "}\n",
    "one brace too few": GOOD + "quorum {\n",
    "text behind a brace": GOOD + "quorum {\n} x\n",
    "a line that is too long": totem("cluster_name: " + "a" * 497),
    "a comment that is too long": GOOD + "#" * 511,
    "a zero in a line": totem("cluster_name: a\0b"),
    "a byte order mark": "\ufeff" + GOOD,
    "a key with a blank": totem("bad name: 1"),
    "a key of two letters": GOOD + "ab: 1\n",
    "a key that is too long": totem("k" * 249 + ": 1"),
    "a number in hexadecimal": totem("token: 0x100"),
    "no number": totem("token:"),
    "a dotted key": "totem.version: 2\n" + NODES,
    "two nodes with one id": GOOD + NODES.replace("nodelist {\n  node", "nodelist.node")[:-2],
    "another version": GOOD.replace("version: 2", "version: 3"),
    "no subsystem": GOOD + "logging {\n  logger_subsys {\n    debug: on\n  }\n}\n",
    "a wrong word in logging": GOOD + "logging {\n  debug: maybe\n}\n",
    "a wrong key in uidgid": GOOD + "uidgid {\n  user: x\n}\n",
    "an empty file": "",
    "YAML": "totem:\n  version: 2\n",
}


@pytest.mark.parametrize(
    ("text", "accepted"),
    [*((text, True) for text in ACCEPTED.values()), *((text, False) for text in REFUSED.values())],
    ids=[*ACCEPTED, *REFUSED],
)
def test_corosyncd_accepts_what_corosync_accepts(text: str, accepted: bool, tmp_path: Path) -> None:
    file = tmp_path / "corosync.conf"
    file.write_bytes(text.encode("utf-8", "surrogateescape"))
    done = subprocess.run(["corosync", "-t", "-f", "-c", str(file)], capture_output=True, timeout=60, check=False)
    only_3_2_refuses = text == ACCEPTED["no key"] and upstream_is_3_2()
    assert (done.returncode == 0) is (accepted and not only_3_2_refuses), done.stderr
    assert (load(str(file)).errors == []) is accepted


ODD = """\
odd {
  \tblanks \t: \t a  b\t
  colons:: :c:
  hash: # x
  brace: }
  : unnamed
  again: 1
  again: 2
  deep.er {
    key/with-all_signs.9: yes
  }
}
odd: {
  again: 3
}
logging {
  logger_subsys {
    subsys: TOTEM
    debug: off
    debug: on
  }
  logging_daemon {
    name: corosync
    subsys: QB
    to_syslog: no
  }
}
uidgid {
  uid: 4001
  uid: 4002
  gid: 4003
}
resources {
  system {
    memory_used {
      poll_period: 1000
    }
  }
}
"""
KNET = f"""\
totem {{
  transport: knet
  secauth: on
  key: {"k" * 127}
  interface {{
    linknumber: 0
    knet_link_priority: 5
  }}
}}
"""


@pytest.fixture(scope="module", params=["", KNET], ids=["udpu", "knet"])
def ring(request: pytest.FixtureRequest) -> Iterator[Lab]:
    """Three nodes with the same corosync.conf in its usual place: the first runs Corosync, the others corosyncd."""
    with Lab(3, namespaces=True, upstream=(1,), totem={"transport": "udpu"}) as lab:
        text = corosync_conf(lab.configuration(lab[1])) + request.param + ODD
        for node in lab:
            node.file.with_suffix(".conf").write_text(text)
            node.file = Path("/etc/corosync/corosync.conf")
        lab.start()
        yield lab


FILED = re.compile(r"(totem|nodelist|quorum|logging|odd|uidgid|resources)\.")
OWN = re.compile(r"local_node_pos|bindnetaddr|memory_used|load_15min|totem\.key ")
"""These differ by node, mon writes keys of its own beside the file's, and corosyncd shows the ring's key to nobody."""


def configured(node: Node) -> dict[str, str]:
    """The keys that the file has made, with their types."""
    lines = node.run("corosync-cmapctl").stdout.splitlines()
    found = dict(line.split(" ", 1) for line in lines if FILED.match(line))
    return {key: value for key, value in found.items() if not OWN.search(f"{key} ")}


def test_a_ring_of_both_daemons_starts_from_one_file_which_makes_the_same_keys(ring: Lab) -> None:
    theirs = configured(ring[1])
    assert theirs["odd.again"] == "(str) = 3"
    assert configured(ring[2]) == theirs
    assert configured(ring[3]) == theirs
