"""``corosyncctl key``: makes the key that encrypts a ring, and gives a running cluster another one.

Each daemon reads its own key file at a reload. Keys travel by ssh and never over the ring, where who has the old one could read
the new one.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from shlex import quote
from typing import Final, NamedTuple, NoReturn

from coroipc.errors import CorosyncError, NotExist
from corosyncctl.cluster.node_list import configured_nodes
from corosyncctl.commands.dry_run import dry_run
from corosyncctl.tool import Failed, patiently
from corosyncd.knet.key import KEY_FILE
from libcfg import Cfg
from libcmap import Cmap, Map

KEY_BYTES: Final = 256
SSH: Final = ("ssh", "-o", "BatchMode=yes", "-o", "ConnectTimeout=10")
CHANGE_SECONDS: Final = 30.0
"""For which all members may take to read the new key."""
POLL_SECONDS: Final = 0.2
RELOAD_ATTEMPTS: Final = 10
"""A second apart, while the ring is being formed."""


def add_key(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``key`` and its commands."""
    commands = parser.add_subparsers(metavar="COMMAND", required=True)
    text = "write a new key, which only its owner can read; an existing one is kept"
    generate = commands.add_parser("generate", help=text, description=f"{text.capitalize()}.")
    generate.add_argument("-k", "--key-file", type=Path, default=Path(KEY_FILE), metavar="FILE", help="default: %(default)s")
    generate.add_argument("--force", action="store_true", help="replace an existing key")
    generate.set_defaults(run=_generate)
    text = "give the running cluster another key; without --ssh, say how to do it by hand"
    rotate = commands.add_parser("rotate", help=text, description=f"{text.capitalize()}.")
    rotate.add_argument("--ssh", action="store_true", help="do it on all nodes, where root of this host may log in by ssh")
    rotate.add_argument("-c", "--config", default="", metavar="FILE", help="the configuration (default: that of the daemon)")
    rotate.set_defaults(run=_rotate)


def _generate(options: argparse.Namespace) -> int:
    path: Path = options.key_file
    if not write_key(path, replace=options.force):
        raise Failed(
            f"{path} exists, and a node that has another key than the others is cut off.\n"
            "'corosyncctl key rotate' gives a running cluster another key; --force replaces this file alone."
        )
    print(f"{path}  written: keep it secret, and copy it to every node")
    return 0


def write_key(path: Path, *, replace: bool = False) -> bool:
    """Write a new key, whole or not at all; nobody but its owner can read it at any moment.

    False where there is a file that is not to be replaced. Raises OSError.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o400)
    try:
        with open(descriptor, "wb") as file:
            file.write(os.urandom(KEY_BYTES))
            file.flush()
            os.fsync(descriptor)
        if replace:
            os.replace(temporary, path)
        else:
            os.link(temporary, path)
    except FileExistsError:
        return False
    finally:
        temporary.unlink(missing_ok=True)
    return True


class Host(NamedTuple):
    """A node as its administrator reaches it."""

    name: str
    local: bool
    member: bool


class Unfinished(Exception):
    """Some hosts did not do what they were asked for; the text names them and says what they answered."""


class Cluster:
    """The key files of all nodes, which have one path everywhere."""

    def __init__(self, hosts: list[Host], path: str) -> None:
        """Nothing happens yet."""
        self.hosts = hosts
        self._key = quote(path)

    def digests(self) -> dict[str, str]:
        """The check sum of each node's key, by the node's name. Raises Unfinished."""
        return self._run(f"sha256sum < {self._key}")

    def stage(self, key: bytes) -> dict[str, str]:
        """Write a key beside the present one; the check sums of what was written. Raises Unfinished."""
        new = f"{self._key}.new"
        return self._run(
            f"umask 077; rm -f {self._key}.old {new} && cat > {new} && chmod 400 {new} && sync {new} && sha256sum < {new}", key
        )

    def exchange(self) -> dict[str, str]:
        """Put the new key in the place of the old one, which stays beside it. Raises Unfinished."""
        return self._run(f"ln {self._key} {self._key}.old && mv -f {self._key}.new {self._key} && sha256sum < {self._key}")

    def restore(self) -> None:
        """Put the old key back wherever it was replaced. Raises Unfinished."""
        old = f"{self._key}.old"
        self._run(f"rm -f {self._key}.new; if test -e {old}; then mv -f {old} {self._key}; fi")

    def forget(self) -> None:
        """Remove the old key. Raises Unfinished."""
        self._run(f"rm -f {self._key}.old")

    def _run(self, script: str, content: bytes = b"") -> dict[str, str]:
        """Run a script on all nodes at the same time; the first word that each prints. Raises Unfinished."""
        running = {}
        for host in self.hosts:
            command = ["sh", "-c", script] if host.local else [*SSH, host.name, f"sh -c {quote(script)}"]
            running[host.name] = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        answers, faults = {}, []
        for name, process in running.items():
            output, complaint = process.communicate(content)
            if process.returncode:
                words = complaint.decode(errors="replace").strip().splitlines() or [f"exit status {process.returncode}"]
                faults.append(f"{name}: {words[-1]}")
            answers[name] = output.decode(errors="replace").partition(" ")[0].strip()
        if faults:
            raise Unfinished("\n".join(faults))
        return answers


def _rotate(options: argparse.Namespace) -> int:
    with Cmap() as cmap, Cfg() as cfg:
        own = cfg.local_nodeid()
        hosts = [
            Host(
                node.name or node.addresses.get(0, f"node {node.id}"),
                node.id == own,
                _text(cmap, f"runtime.members.{node.id}.status") == "joined",
            )
            for node in configured_nodes(cmap)
        ]
        if _text(cmap, "totem.crypto_hash") in ("", "none") and _text(cmap, "totem.secauth") != "on":
            raise Failed("this ring is not encrypted, so it has no key to change")
        path = _text(cmap, "totem.keyfile") or KEY_FILE
        if _text(cmap, "totem.key"):
            raise Failed("the key stands in the configuration itself, as totem.key; change it there, on every node, and reload")
    refused = dry_run(options.config).refused
    if refused:
        raise Failed("\n".join((*refused, "Nothing was changed: a reload would be refused.")))
    if not options.ssh:
        print(by_hand([host.name for host in hosts], path))
        return 0
    cluster = Cluster(hosts, path)
    number = _statistic("stats.knet.handle.key_number")
    _exchange_files(cluster)
    _reload(cluster, path, number)
    return 0


def by_hand(names: Iterable[str], path: str) -> str:
    """What ``--ssh`` does, as steps for people."""
    return f"""\
A node that has another key than the others is cut off, so give the new one to all: {", ".join(names)}.
'corosyncctl key rotate --ssh' does and checks all of this. By hand:

1  Make the key on this node:               corosyncctl key generate -k {path}.new
2  Copy it to {path}.new on every other node, by a way that nobody can read, with mode 0400.
3  Compare on every node:                   sha256sum {path}.new
4  If all are equal, on every node:         mv {path}.new {path}
5  On this node:                            corosyncctl reload"""


def _exchange_files(cluster: Cluster) -> None:
    """Give every node the new key file, or leave every node with the old one. Raises Failed."""
    everybody = f"{len(cluster.hosts)} of {len(cluster.hosts)} nodes"
    key = os.urandom(KEY_BYTES)
    expected = hashlib.sha256(key).hexdigest()
    # From here on an impatient operator must not leave half of the nodes with another key.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    try:
        present = cluster.digests()
    except Unfinished as fault:
        raise Failed(f"{fault}\nNothing was changed: every configured node needs the new key.") from None
    own = next(present[host.name] for host in cluster.hosts if host.local)
    others = [name for name, digest in present.items() if digest != own]
    if others:
        raise Failed(
            f"Nothing was changed: the key file on {' and '.join(others)} is another one than on this node.\n"
            "Give every node the file that the ring uses, then rotate."
        )
    try:
        _compare(cluster.stage(key), expected)
        _step(1, "new key written beside the old one", everybody)
        _step(2, "checksums compared", "equal")
        _compare(cluster.exchange(), expected)
        _step(3, "moved into place", everybody)
    except Unfinished as fault:
        _give_up(cluster, str(fault))


def _reload(cluster: Cluster, path: str, key_number: int | None) -> None:
    """Let every node read its key, and wait until the ring uses another one than that of the number. Raises Failed.

    Corosync's daemon has no such number. Its nodes use a new key as soon as they have read it.
    """
    try:
        with Cfg() as cfg:
            patiently(cfg.reload_configuration, RELOAD_ATTEMPTS)
    except CorosyncError as error:
        _give_up(cluster, f"The reload failed ({error}). Repeat it, for those that have read the new key already.")
    deadline = time.monotonic() + CHANGE_SECONDS
    while key_number is not None and not _uses_another(key_number):
        if time.monotonic() > deadline:
            raise Failed(
                "The ring does not use the new key yet: a member has not read it, and the log names it.\n"
                f"Every node's {path} has the new key; the old one is beside it, as {path}.old.\n"
                "The ring goes on. Look at that node, then: corosyncctl reload"
            )
        time.sleep(POLL_SECONDS)
    _step(4, "reload", "every node uses the new key" if key_number is not None else "every node reads the new key")
    for host in cluster.hosts:
        if not host.member:
            print(f"{host.name} is no member. It has the new file; if its daemon runs, run there: corosyncctl reload")
    try:
        cluster.forget()
    except Unfinished as fault:
        print(f"{fault}\nRemove the old key there: {path}.old", file=sys.stderr)


def _give_up(cluster: Cluster, why: str) -> NoReturn:
    try:
        cluster.restore()
    except Unfinished as fault:
        raise Failed(
            f"{why}\nThese nodes may still have the new key file. Copy the old one there before their daemons read it:\n{fault}"
        ) from None
    raise Failed(f"{why}\nEvery node has its old key file again, and the ring has not changed its key.")


def _compare(found: dict[str, str], expected: str) -> None:
    wrong = [name for name, digest in found.items() if digest != expected]
    if wrong:
        raise Unfinished(f"{', '.join(wrong)}: the file there is not what was sent")


def _step(number: int, title: str, result: str) -> None:
    print(f"{number} {title:38}{result}", flush=True)


def _text(cmap: Cmap, key: str) -> str:
    try:
        return str(cmap.get(key))
    except NotExist:
        return ""


def _uses_another(key_number: int) -> bool:
    try:
        return _statistic("stats.knet.handle.key_number") != key_number
    except CorosyncError:  # A ring is being formed; the next look may tell.
        return False


def _statistic(key: str) -> int | None:
    with Cmap(Map.STATS) as statistics:
        try:
            value = statistics.get(key)
        except NotExist:
            return None
    return value if isinstance(value, int) else None
