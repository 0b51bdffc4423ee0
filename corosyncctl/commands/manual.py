"""Manual pages, made from what the commands say of themselves, so that they cannot differ."""

from __future__ import annotations

import argparse
import re
import textwrap
from collections.abc import Iterator
from datetime import UTC, datetime
from importlib.resources import files
from typing import Final

from corosyncd.config.kinds import Kind, Text
from corosyncd.config.schema import SECTIONS

WIDTH: Final = 76
SEE_ALSO: Final = ("corosyncctl(8)", "corosyncd(8)", "corosync.yaml(5)")
_ABOUT_FILE: Final = """\
corosyncd reads /etc/corosync/corosync.yaml, which is the same on every node:

    totem: {version: 2, cluster_name: example, crypto_cipher: aes256, crypto_hash: sha256}
    nodelist:
      node:
        - {name: node1, nodeid: 1, ring0_addr: 192.0.2.11}
        - {name: node2, nodeid: 2, ring0_addr: 192.0.2.12}
        - {name: node3, nodeid: 3, ring0_addr: 192.0.2.13}
    quorum: {provider: corosync_votequorum}

Without that file it reads /etc/corosync/corosync.conf, which pcs, crmsh and
pvecm write. It has the same sections and keys, with braces:

    totem {
        version: 2
        cluster_name: example
    }

'corosyncctl config new' writes a YAML file for a new cluster, and
'corosyncctl config check' names what is wrong in a file of either kind.
Keys that are left out have their defaults; 'corosyncctl config show' prints
what is in force.
"""

_ANY_NUMBER: Final = re.compile(r" from 0 to (4294967295|18446744073709551615)$")

_HEAD = '.TH {name} {section} "{date}" "corosyncd" "Corosync"\n.SH NAME\n{title} \\- {summary}\n'


def page(title: str, section: int, summary: str, parts: dict[str, str]) -> str:
    """A page in roff; ``parts`` are headings with texts, whose lines stay as they are."""
    head = _HEAD.format(
        name=title.upper(), section=section, date=f"{datetime.now(UTC):%Y-%m-%d}", title=title, summary=_escaped(summary)
    )
    return head + "".join(f".SH {heading}\n.nf\n{_lines(text)}.fi\n" for heading, text in parts.items())


def command_page(name: str, summary: str, help_text: str, more: dict[str, str]) -> str:
    """The page of a command: its help, what data/pages.txt says of it, and ``more``."""
    usage, _, rest = help_text.strip().partition("\n\n")
    about, *options = re.split(r"^options:\n|^(?=positional| )", rest, maxsplit=1, flags=re.MULTILINE)
    parts = {"SYNOPSIS": usage.removeprefix("usage:").strip(), "DESCRIPTION": about, "OPTIONS": "".join(options)}
    parts |= more | described_commands().get("corosyncd" if name == "corosync" else name, {})
    parts["SEE ALSO"] = ", ".join(page for page in SEE_ALSO if not page.startswith(f"{name}("))
    return page(name, 8, summary, {heading: text for heading, text in parts.items() if text})


def described_commands() -> dict[str, dict[str, str]]:
    """What data/pages.txt says of commands: texts by heading."""
    _, *sections = re.split(r"^\[(.+)\]$", (files("corosyncctl") / "data" / "pages.txt").read_text(), flags=re.MULTILINE)
    found = {}
    for name, text in zip(sections[::2], sections[1::2], strict=True):
        _, *parts = re.split(r"^([A-Z][A-Z ]+)$", text, flags=re.MULTILINE)
        found[name] = dict(zip(parts[::2], parts[1::2], strict=True))
    return found


def configuration_page() -> str:
    """corosync.yaml(5)."""
    parts = {"DESCRIPTION": _ABOUT_FILE}
    for section, (about, settings) in described_settings().items():
        kinds = SECTIONS[section].kinds()
        entries = [f"{', '.join(keys)}\n{_indented(text, kinds[keys[0]])}" for keys, text in settings.items()]
        parts[section.upper()] = "\n\n".join((textwrap.fill(about, WIDTH), *entries))
    parts["SEE ALSO"] = "corosyncctl(8), corosyncd(8), and votequorum(5) of Corosync"
    return page("corosync.yaml", 5, "configuration of the cluster engine", parts)


def _indented(text: str, kind: Kind) -> str:
    if not isinstance(kind, Text) or kind.described:  # Of other texts there is nothing to say.
        text += f" {kind.allowed[0].upper()}{_ANY_NUMBER.sub('', kind.allowed[1:])}."
    return textwrap.fill(text, WIDTH, initial_indent="    ", subsequent_indent="    ")


def described_settings() -> dict[str, tuple[str, dict[tuple[str, ...], str]]]:
    """What data/settings.txt says of each section, and of its keys; some keys share a text."""
    found: dict[str, tuple[str, dict[tuple[str, ...], str]]] = {}
    for block in (files("corosyncctl") / "data" / "settings.txt").read_text().strip().split("\n\n"):
        title, about, *lines = block.splitlines()
        entries = (line.partition(": ") for line in lines)
        found[title.strip("[]")] = about, {tuple(keys.split(", ")): text for keys, _, text in entries}
    return found


def _escaped(text: str) -> str:
    return text.replace("\\", "\\e").replace("-", "\\-")


def _lines(text: str) -> str:
    return "".join(("\\&" if line[:1] in (".", "'") else "") + _escaped(line) + "\n" for line in text.strip("\n").splitlines())


def subcommands(parser: argparse.ArgumentParser) -> Iterator[tuple[str, argparse.ArgumentParser]]:
    """Every subcommand of a parser, with those of its own behind it, by their full names."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, command in action.choices.items():
                yield name, command
                yield from ((f"{name} {inner}", each) for inner, each in subcommands(command))
