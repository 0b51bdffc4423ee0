"""``corosyncctl config set``: change settings in every node's file, and bring them into force."""

from __future__ import annotations

import argparse
import difflib
import re
from dataclasses import replace
from typing import Final, NamedTuple

from corosyncctl.change import rollout
from corosyncctl.change.command import cluster_session, conclude
from corosyncctl.change.plan import plan_edit
from corosyncctl.config_files.editor import Editor, Path
from corosyncctl.config_files.edits import INTERFACES, NODES, addresses_of, name_of
from corosyncctl.device.overlap import warn_of_outgrown_timeout
from corosyncctl.guard.vote_change import TWO_NODE
from corosyncctl.tool import Failed, listed, printable
from corosyncd.config import schema

_SUBSYSTEMS: Final = ("logging", "logger_subsys")
_SELECTORS: Final[dict[Path, str]] = {NODES: "name", INTERFACES: "linknumber", _SUBSYSTEMS: "subsys"}
"""The repeated sections that a key can address, and the setting that identifies an occurrence."""
_DEVICE: Final = "quorum.device."
_HEURISTICS: Final = "quorum.device.heuristics."
"""The device's only settings that corosync-qdevice reads again at a reload."""
_TIE_BREAKER: Final = "quorum.device.net.tie_breaker"
"""qnetd refuses a node whose value differs from a connected node's. It compares only this and the algorithm."""
_ELSEWHERE: Final = {
    r"totem\.key": "other users can see a command line; use a key file and corosyncctl key rotate",
    r"totem\.config_version": "it is raised automatically; to introduce it, edit the file and run corosyncctl config sync",
    r"totem\.interface\.\d+\.linknumber": "use corosyncctl link add and link remove",
    r"nodelist\.node\..+\.ring\d_addr": "use corosyncctl node set, link add or link remove",
    r"nodelist\.node\..+\.(nodeid|name)": "it identifies the node; use corosyncctl node remove and node add",
    r"quorum\.device\.(model|votes|net\.(host|port|tls|algorithm))": "use corosyncctl device add and device remove",
    r"system\.local_node": "it differs between the nodes",
}
_MILLISECONDS: Final = "[1-9][0-9]{3,4}|1[01][0-9]{4}|120000", "1000 to 120000 milliseconds"
_DEVICE_SETTINGS: Final = {
    r"net\.tie_breaker": ("lowest|highest|[1-9][0-9]{0,8}", "lowest, highest or a node id"),
    r"net\.keep_active_partition_tie_breaker": ("on|off", "on or off"),
    r"net\.force_ip_version": ("0|4|6", "0, 4 or 6"),
    r"net\.connect_timeout|heuristics\.(timeout|sync_timeout|interval)": _MILLISECONDS,
    r"heuristics\.mode": ("on|sync|off", "on, sync or off"),
    r"heuristics\.exec_\w+": (".+", "a command"),
}
"""The values that corosync-qdevice(8) accepts. The daemon does not check them, and a wrong one stops that service."""


class Assignment(NamedTuple):
    """A setting and its new value."""

    key: str
    section: Path
    occurrence: str | None
    """The node, link or subsystem, if the section is repeated."""
    name: str
    value: str | None
    """None removes the setting."""


def set_settings(options: argparse.Namespace) -> int:
    """Edit each node's own file, reload, and verify the result. Raises Failed."""
    with cluster_session(options) as session:
        assignments = [parse(text) for text in options.setting]
        hosts = session.begin()

        def assign_all(file: Editor) -> None:
            for assignment in assignments:
                assign(file, assignment)

        sets_two_node = any(assignment.key == TWO_NODE for assignment in assignments)
        plan = replace(plan_edit(session, hosts, assign_all), two_node=sets_two_node, keeps_sbd_rules=True)
        change = rollout.validate(session, plan)
        warn_of_outgrown_timeout(session.states, plan)
        rollout.apply(session, change)
        rollout.summarize(session, change)
    device = [
        assignment.key
        for assignment in assignments
        if assignment.key.startswith(_DEVICE) and not assignment.key.startswith(_HEURISTICS)
    ]
    if session.views and not options.dry_run and device:
        _advise_restart(device)
    subject = f"{listed(host.name for host in hosts)} {'have' if hosts[1:] else 'has'}"
    result = "the new configuration" if session.changed else "these settings already"
    return conclude(options, session, f"{subject} {result}.")


def _advise_restart(keys: list[str]) -> None:
    """Print how to bring these settings of the quorum device into force."""
    subject = f"corosync-qdevice reads {listed(keys)} only at startup"
    if _TIE_BREAKER in keys:
        print(printable(f"{subject}, and the server refuses a node whose tie_breaker differs from another's."))
        print("While all nodes are members, stop corosync-qdevice on all of them, and then start it on each.")
        print("Do that before you restart any node, which would otherwise return without the device's vote.")
    else:
        print(printable(f"{subject}: run corosyncctl restart --all."))


def parse(text: str) -> Assignment:
    """Parse ``KEY=VALUE``. Raises Failed."""
    key, equals, value = text.partition("=")
    if not equals or not re.fullmatch(r"[\w:-]+(\.[\w:-]+)+", key, re.ASCII):
        raise Failed(f"expected KEY=VALUE, such as totem.token=5000, got {key!r}")
    for pattern, reason in _ELSEWHERE.items():
        if re.fullmatch(pattern, key):
            raise Failed(f"cannot set {key}: {reason}")
    if not value.isprintable():
        raise Failed(f"{key}: expected a value without control characters, got {value!r}")
    *parents, name = key.split(".")
    section, occurrence = tuple(parents), None
    if selector := _SELECTORS.get(section[:2]):
        section, occurrence = section[:2], ".".join(section[2:])
        if not occurrence:
            raise Failed(f"expected {'.'.join(section)}.{selector.upper()}.{name}, got {key}")
    if value and ".".join(section).startswith(_DEVICE):
        _require_device_value(key, value)
    elif value:
        _require_known(".".join(section), name)
    return Assignment(key, section, occurrence, name, value or None)


def _require_device_value(key: str, value: str) -> None:
    for pattern, (values, described) in _DEVICE_SETTINGS.items():
        if re.fullmatch(pattern, key.removeprefix(_DEVICE)):
            if not re.fullmatch(values, value):
                raise Failed(f"{key}: expected {described}, got {value!r}")
            return
    raise Failed(f"unknown setting {key}; see corosync-qdevice(8)")


def _require_known(section: str, name: str) -> None:
    if section in schema.LISTS and tuple(section.split(".")) not in _SELECTORS:
        raise Failed(f"cannot address one entry of {section}; edit the file and run corosyncctl config sync")
    known = [f"{path}.{setting}" for path, model in schema.SECTIONS.items() for setting in model.settings()]
    key = f"{section}.{name}"
    if key not in known:
        similar = "".join(f"; the closest is {match}" for match in difflib.get_close_matches(key, known, 1))
        raise Failed(f"unknown setting {key}{similar or '; see corosync.yaml(5)'}")


def assign(file: Editor, assignment: Assignment) -> None:
    """Apply an assignment to a file, adding the sections that it lacks. Raises Failed."""
    _, section, occurrence, name, value = assignment
    if occurrence is None:
        if file.sections(section):
            file.put(section, name, value)
        elif value is not None:
            _add_section(file, section, {name: value})
    elif indexes := _occurrences(file, section, occurrence):
        holders = [index for index in indexes if name in file.sections(section)[index]]
        file.update(section, name, dict.fromkeys(holders or (indexes[:1] if value else []), value))
    elif value is not None:
        _add_section(file, section, {_SELECTORS[section]: occurrence, name: value})


def _occurrences(file: Editor, section: Path, wanted: str) -> list[int]:
    nodes = file.sections(NODES)
    if section == NODES:
        labels = known = [name_of(node) for node in nodes]
    elif section == INTERFACES:
        labels = [entry.get("linknumber", entry.get("ringnumber", "0")) for entry in file.sections(section)]
        known = sorted({str(link) for node in nodes for link in addresses_of(node)})
    else:
        labels, known = [entry.get("subsys", "") for entry in file.sections(section)], [wanted]
    if wanted not in known:
        kind = "node" if section == NODES else "link"
        raise Failed(f"unknown {kind} {wanted}; the {kind}s are {listed(known, len(known))}")
    return [index for index, label in enumerate(labels) if label == wanted]


def _add_section(file: Editor, section: Path, values: dict[str, str]) -> None:
    if len(section) > 1 and not file.sections(section[:-1]):
        remedy = "see corosyncctl device add" if section[0] == "quorum" else "add it to the file, and run corosyncctl config sync"
        raise Failed(f"there is no section {'.'.join(section[:-1])}; {remedy}")
    file.append(section, values)
