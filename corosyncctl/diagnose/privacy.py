"""Decides which settings a support bundle may show.

A password looks like any other word, so nothing is searched for. Instead, a value is shown only if the daemon or corosync-qdevice
gives it a meaning. That leaves out comments, applications' sections, misspelt settings and the arguments of heuristics.
"""

from __future__ import annotations

import re
from collections import abc, defaultdict
from dataclasses import replace
from typing import Final

from corosyncctl.device import heuristic
from corosyncctl.diagnose.model.observations import Files
from corosyncd.config import conf_file, schema, source
from corosyncd.config.problems import Problems
from corosyncd.config.redaction import REDACTED, redacted, shown
from corosyncd.config.tree import Mapping, Node, Scalar, Sequence
from libcmap import Plain

_WRITTEN_BY_DAEMON: Final = ("config.", "resources.process.", "resources.system.", "runtime.", "uidgid.")
_OF_THE_DEVICE: Final = re.compile(
    r"quorum\.device\.(net\.(host|port|tls|algorithm|tie_breaker|keep_active_partition_tie_breaker|force_ip_version"
    r"|connect_timeout)|heuristics\.(mode|timeout|sync_timeout|interval))"
)
_UNPARSED: Final = "# The file is omitted: it has a syntax error, so its private parts cannot be found. See doctor.txt.\n"


def map_value(key: str, value: Plain) -> str:
    """Return what a bundle shows for a key under one of ``facts.MAP_PREFIXES``."""
    is_known = key.startswith(_WRITTEN_BY_DAEMON) or isinstance(value, int | float) or schema.setting_of(key) is not None
    return _value(key, str(value), is_known)


def comparable(files: abc.Mapping[int, Files]) -> dict[int, Files]:
    """Replace each key and private setting by a number that equal values share, which is all that the diagnosis needs.

    Unlike a digest, the number depends only on the order of the nodes, so no guess of a secret can be tested against it.
    """
    numbers: dict[str, dict[str, int]] = defaultdict(dict)

    def numbered(kind: str, secret: str) -> str:
        return f"(redacted {numbers[kind].setdefault(secret, len(numbers[kind]) + 1)})"

    def setting(name: str, value: str) -> tuple[str, str]:
        if not re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*", name):  # A missing colon can make a value part of the name.
            return numbered("names", name), numbered(name, value)
        return name, value if map_value(name, value) == value else numbered(name, value)

    return {
        node: own._replace(
            settings=own.settings and dict(setting(*each) for each in own.settings.items()),
            key_digest=own.key_digest and numbered("key files", own.key_digest),
        )
        for node, own in sorted(files.items())
    }


def configuration(path: str, text: str) -> str:
    """Return what a bundle shows of a configuration file, in that file's format."""
    problems = Problems()
    tree = source.parse(path, text.encode(errors="surrogateescape"), problems)
    if problems.errors:
        return _UNPARSED
    if path in problems.corosync_confs:
        return redacted(conf_file.write(_section(tree, ""), problems))
    from corosyncd.config import yaml_file  # Imported lazily, so that reading corosync.conf does not need PyYAML.

    return redacted(yaml_file.write(_section(tree, ""), schema.LISTS))


def _section(section: Mapping, path: str) -> Mapping:
    settings = schema.SECTIONS[path].kinds() if path in schema.SECTIONS else {}

    def cleaned(node: Node, name: str) -> Node:
        key = f"{path}.{name}" if path else name
        if isinstance(node, Mapping):
            return _section(node, key)
        if isinstance(node, Sequence):
            return replace(node, items=[cleaned(item, name) for item in node.items])
        return replace(node, text=_value(key, node.text, name in settings))

    return replace(section, entries=[(_name(name), cleaned(node, name.text)) for name, node in section.entries])


def _name(name: Scalar) -> Scalar:
    """A missing colon can make a value part of the name."""
    return name if re.fullmatch(r"[\w.-]{1,60}", name.text) else replace(name, text=REDACTED)


def _value(key: str, value: str, is_known: bool) -> str:
    if key.startswith(f"{'.'.join(heuristic.SECTION)}.exec_"):
        return _command(value)
    return shown(key, value) if is_known or _OF_THE_DEVICE.fullmatch(key) else value and REDACTED


def _command(command: str) -> str:
    """Return the commands of ``device add`` whole, and any other without its arguments."""
    if heuristic.pinged_by(command) or command == heuristic.peer_command(re.findall(r"\d+", command)):
        return command
    parts = re.fullmatch(r"(/[\w./-]+)(\s.*)?", command, re.DOTALL)
    if parts is None:
        return REDACTED
    return f"{parts[1]} {REDACTED}" if parts[2] else parts[1]
