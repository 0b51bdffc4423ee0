"""``corosyncctl key``: generates the ring's encryption key, or rotates it in a running cluster.

Each daemon reads its own key file on reload. Keys are sent over ssh, never over the ring, where anyone with the old key could
read the new one.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterable
from pathlib import Path

from coroipc.errors import NotExist
from corosyncctl.agent import portable
from corosyncctl.change.new_key import KEY_BYTES, write_key
from corosyncctl.cluster.node_list import configured_nodes
from corosyncctl.cluster.reload_preview import KEY, PREDICT_SECONDS, predict
from corosyncctl.cluster.snapshot import ANSWER_SECONDS, time_limit
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, printable
from corosyncd.config.load import load
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.knet.key import KEY_FILE
from libcfg import Cfg
from libcmap import Cmap


def add_key(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``key`` and its commands."""
    commands = parser.add_subparsers(metavar="COMMAND", required=True)
    text = "write a new key, which only its owner can read; an existing one is kept"
    generate = commands.add_parser("generate", help=text, description=f"{text.capitalize()}.")
    generate.add_argument("-k", "--key-file", type=Path, default=Path(KEY_FILE), metavar="FILE", help="default: %(default)s")
    generate.add_argument("--force", action="store_true", help="replace an existing key")
    generate.set_defaults(run=_generate)
    text = "rotate the key of a running cluster; without --ssh, print the manual steps"
    rotate = commands.add_parser("rotate", help=text, description=f"{text.capitalize()}.")
    rotate.add_argument("--ssh", action="store_true", help="rotate on all nodes over ssh (as root, or with passwordless sudo)")
    rotate.add_argument("-c", "--config", default="", metavar="FILE", help="configuration file (default: the daemon's)")
    rotate.set_defaults(run=_rotate)


def _generate(options: argparse.Namespace) -> int:
    path: Path = options.key_file
    if not write_key(path, replace=options.force):
        raise Failed(
            f"{path} exists, and a node with a different key from the others is cut off.\n"
            "'corosyncctl key rotate' changes the key of a running cluster; --force replaces only this file."
        )
    print(f"{path}  written: keep it secret, and copy it to every node")
    return 0


def _rotate(options: argparse.Namespace) -> int:
    hosts = _hosts()
    if not options.ssh:
        print(by_hand([printable(host.name) for host in hosts], _rotatable(options.config)[0]))
        return 0
    from corosyncctl.agent.session import ClusterSession  # Imported lazily, because it loads rich, which is slow.
    from corosyncctl.commands.key_rotation import rotate

    session = ClusterSession(options)
    try:
        try:
            session.lock(hosts)
        except Failed as failure:
            raise Failed(f"{failure}.\nNothing was changed.") from None
        path, loaded, edits = _rotatable(options.config)
        if _hosts() != hosts or {"nodelist", "totem.keyfile"} & set(edits):
            raise Failed("Nothing was changed: the nodelist or totem.keyfile has been edited; run 'corosyncctl reload' first.")
        if not loaded.knet_key or not Path(path).read_bytes().startswith(loaded.knet_key):
            raise Failed(f"Nothing was changed: the configuration does not take its key from {path}.")
        if edits:
            print(printable(f"The rotation also applies pending edits of the configuration: {', '.join(edits)}"), flush=True)
        rotate(session, hosts, path, loaded, os.urandom(KEY_BYTES))
    finally:
        session.agents.lock.release()
    return 0


def _hosts() -> list[TargetHost]:
    with time_limit(ANSWER_SECONDS), Cmap() as cmap, Cfg() as cfg:
        own, nodes = cfg.local_nodeid(), configured_nodes(cmap)
    addresses = [next(iter(node.addresses.values()), "") for node in nodes]
    return [
        TargetHost(node.name or address or f"node {node.id}", node.id, address, node.id == own)
        for node, address in zip(nodes, addresses, strict=True)
    ]


def _rotatable(config: str) -> tuple[str, LoadedConfiguration, list[str]]:
    """Return the key file, the configuration and its pending edits. Raises Failed if the key cannot be rotated."""
    with time_limit(ANSWER_SECONDS), Cmap() as cmap, Cfg() as cfg:
        own = cfg.local_nodeid()
        is_encrypted = _text(cmap, "totem.crypto_hash") not in ("", "none") or _text(cmap, "totem.secauth") == "on"
        path = _text(cmap, "totem.keyfile") or KEY_FILE
        if _text(cmap, "totem.key"):
            raise Failed("the key is set in the configuration itself, as totem.key; change it there, on every node, and reload")
    loaded = load(config, hint=str(own), host=portable.host_facts())
    if not is_encrypted:
        raise Failed(loaded.unclear_encryption or "this ring is not encrypted, so it has no key to change")
    with time_limit(PREDICT_SECONDS):
        pending = predict(loaded)
    if pending.refused:
        raise Failed("\n".join((*pending.refused, "Nothing was changed: a reload would be refused.")))
    return path, loaded, [change.name for change in pending.at_once if change.name != KEY]


def by_hand(names: Iterable[str], path: str) -> str:
    """Return the manual steps that are equivalent to ``--ssh``."""
    return f"""\
Nothing was changed.
A node with a different key from the others is cut off, so give the new one to all: {", ".join(names)}.
'corosyncctl key rotate --ssh' does and checks all of this. By hand:

1  Generate the key on this node:           corosyncctl key generate -k {path}.new
2  Copy it to {path}.new on every other node, over a secure channel, with mode 0400.
3  Compare on every node:                   sha256sum {path}.new
4  If all are equal, on every node:         mv {path}.new {path}
5  On this node:                            corosyncctl reload

If any node runs Corosync, keep Pacemaker in maintenance mode meanwhile, because the ring can split."""


def _text(cmap: Cmap, key: str) -> str:
    try:
        return str(cmap.get(key))
    except NotExist:
        return ""
