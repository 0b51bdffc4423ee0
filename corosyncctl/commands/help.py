"""What ``--help`` adds to the commands' own arguments: their groups, an example of each, and advice on choosing one."""

from __future__ import annotations

import argparse
from typing import Final

GROUPS: Final = {
    "Inspect": ("status", "quorum", "quarantine", "groups", "map", "wait", "metrics", "serve"),
    "Diagnose": ("explain", "doctor", "events", "report"),
    "Change the cluster": ("setup", "node", "link", "device", "config", "key", "reload"),
    "Start and stop": ("start", "stop", "restart", "leave", "expel"),
    "This host": ("install", "reopen-logs", "agent"),
}
EXAMPLES: Final = (
    "status --ssh",
    "quorum --without node2",
    "quarantine release node3",
    "groups --json",
    "map list totem.",
    "map get runtime.config.totem.token",
    "map set logging.debug on",
    "map delete logging.debug",
    "map watch runtime.members.",
    "wait --quorate --timeout 120",
    "metrics",
    "serve --listen 127.0.0.1:8080",
    "explain node2 --ssh",
    "explain node2 sosreport-node1.tar.xz sosreport-node2.tar.xz",
    "doctor --ssh",
    "doctor --json",
    "events --follow",
    "report --ssh",
    "setup node1=192.0.2.11 node2=192.0.2.12 node3=192.0.2.13",
    "node add node4=192.0.2.14 --dry-run",
    "node remove node2",
    "node set node3=192.0.2.23",
    "link add node1=198.51.100.11 node2=198.51.100.12",
    "link remove 0",
    "device add arbiter=192.0.2.9",
    "device remove --two-node",
    "config set totem.token=5000 --dry-run",
    "config new node1=192.0.2.11 node2=192.0.2.12 node3=192.0.2.13",
    "config check --strict",
    "config show --json",
    "config convert /etc/corosync/corosync.conf",
    "config diff old.conf new.yaml",
    "config sync --dry-run",
    "key rotate --ssh",
    "key generate",
    "reload --dry-run",
    "start --all",
    "stop node2",
    "restart --all --dry-run",
    "leave --dry-run",
    "expel node3 --dry-run",
    "install --yes",
    "reopen-logs",
    "agent inspect",
)
"""A command shows the first one that begins with its words."""
ADVICE: Final = {
    "stop": "This is the usual way to take a node out of service: its resources move first.",
    "leave": "It needs no ssh, but Pacemaker must already be stopped. Otherwise, use stop.",
    "expel": "The node's services are not stopped, so a cluster with fencing resets it. If ssh still reaches it, use stop.",
    "quorum": "Lower the expected votes only if the missing nodes are powered off, or a service can run twice.",
    "node": "To list the nodes, use corosyncctl status.",
    "link": "To list the links, use corosyncctl status.",
    "device": "To see whether it votes, use corosyncctl quorum.",
}


class Formatter(argparse.HelpFormatter):
    """Keeps the layout of a text that has line breaks, and wraps any other."""

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return text if "\n" in text else super()._fill_text(text, width, indent)


def add_examples(command: argparse.ArgumentParser, words: str) -> None:
    """Give a command and its subcommands their examples."""
    example = next(each for each in EXAMPLES if f"{each} ".startswith(f"{words} "))
    command.epilog, command.formatter_class = f"Example:\n  corosyncctl {example}", Formatter
    for action in command._actions:
        for name, subcommand in action.choices.items() if isinstance(action, argparse._SubParsersAction) else ():
            add_examples(subcommand, f"{words} {name}")
