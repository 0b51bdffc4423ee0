"""``corosyncctl key rotate``: every node of a running ring gets another key, or every node keeps the old one."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from corosynclab import DEADLINE, Lab

SSH = """#!/bin/sh
while [ "$1" = -o ]; do shift 2; done
host=$1; shift
script=$(printf %s "$*" | sed "s,/node1/,/$host/,g")
[ -e "$LAB/$host/unreachable" ] && { echo "ssh: connect to host $host port 22: No route to host" >&2; exit 255; }
sh -c "$script" || exit
broken=$(cat "$LAB/$host/breaks-behind" 2>/dev/null) || exit 0
case $script in *"$broken"*) echo "Connection to $host closed by remote host." >&2; exit 255;; esac
"""
"""Stands for ssh on a host that has all nodes. The connection breaks behind a command that has the text of that file."""


class Cluster:
    """An encrypted ring, and what its administrator does on node 1."""

    def __init__(self, lab: Lab, programs: Path) -> None:
        self.lab = lab
        self.folder = lab[1].folder.parent
        self._environment = lab[1].environment() | {"PATH": f"{programs}:{os.environ['PATH']}", "LAB": str(self.folder)}

    def rotate(self) -> tuple[int, str]:
        """Exit status and everything that it says."""
        command = [sys.executable, "-m", "corosyncctl", "key", "rotate", "--ssh", "--config", str(self.lab[1].file)]
        done = subprocess.run(
            command,
            env=self._environment,
            text=True,
            errors="replace",
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=DEADLINE,
            check=False,
        )
        return done.returncode, done.stdout

    def keys(self) -> list[bytes]:
        """The key of each node. Nothing else that has to do with a key may be left beside it."""
        for node in self.lab:
            assert [file.name for file in node.key_file.parent.iterdir() if "authkey" in file.name] == ["authkey"]
        return [node.key_file.read_bytes() for node in self.lab]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    programs = tmp_path_factory.mktemp("bin")
    (programs / "ssh").write_text(SSH)
    (programs / "ssh").chmod(0o755)
    with Lab(3) as lab:
        for node in lab:
            lab.configure(node, totem={"transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha256"})
        lab.write_key(os.urandom(256))
        lab.start()
        yield Cluster(lab, programs)


def test_all_nodes_get_the_new_key_and_the_ring_stays(cluster: Cluster) -> None:
    old = cluster.keys()
    ring = cluster.lab[1].membership()
    status, text = cluster.rotate()
    assert text == (
        "1 new key written beside the old one    3 of 3 nodes\n"
        "2 checksums compared                    equal\n"
        "3 moved into place                      3 of 3 nodes\n"
        "4 reload                                every node uses the new key\n"
    )
    assert status == 0
    new = cluster.keys()
    assert len(set(new)) == 1
    assert new[0] != old[0]
    assert [node.key_file.stat().st_mode & 0o777 for node in cluster.lab] == [0o400] * 3
    assert cluster.lab[1].membership() == ring


@pytest.mark.parametrize(
    ("file", "content", "answer"),
    [
        ("unreachable", "", "node2: ssh: connect to host node2 port 22: No route to host\nNothing was changed"),
        ("breaks-behind", "umask", "Every node has its old key file again, and the ring has not changed its key.\n"),
        ("breaks-behind", "ln ", "Every node has its old key file again, and the ring has not changed its key.\n"),
    ],
)
def test_where_one_node_fails_all_keep_the_old_key(cluster: Cluster, file: str, content: str, answer: str) -> None:
    old = cluster.keys()
    (cluster.folder / "node2" / file).write_text(content)
    status, text = cluster.rotate()
    (cluster.folder / "node2" / file).unlink()
    assert status == 1
    assert answer in text
    assert cluster.keys() == old


def test_a_node_that_may_be_left_with_the_new_key_is_named(cluster: Cluster) -> None:
    (cluster.folder / "node3" / "breaks-behind").write_text("mv -f")
    status, text = cluster.rotate()
    (cluster.folder / "node3" / "breaks-behind").unlink()
    assert status == 1
    assert "These nodes may still have the new key file. Copy the old one there" in text
    assert text.endswith("\nnode3: Connection to node3 closed by remote host.\n")


def test_a_node_with_another_key_file_is_named_before_anything_changes(cluster: Cluster) -> None:
    old = cluster.keys()
    cluster.lab[3].key_file.unlink()
    cluster.lab[3].key_file.write_bytes(bytes(128))
    status, text = cluster.rotate()
    assert status == 1
    assert "Nothing was changed: the key file on node3 is another one than on this node." in text
    assert cluster.keys() == [*old[:2], bytes(128)]
