"""Converts a configuration between YAML and corosync.conf, and reports whatever cannot be carried over."""

from __future__ import annotations

import os
import stat
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from corosyncctl.config_files.file_keys import all_keys_of
from corosyncctl.config_files.files import read_text, replace_file
from corosyncctl.tool import Failed
from corosyncd.config import conf_file, knet, rules, schema, source
from corosyncd.config.differences import comparable, differences
from corosyncd.config.document import read_document
from corosyncd.config.kinds import Kind, translated
from corosyncd.config.load import load
from corosyncd.config.nodelist import nodes_on_link_0
from corosyncd.config.problems import Place, Problem, Problems
from corosyncd.config.reader import quoted
from corosyncd.config.tree import Mapping, Node, Scalar, Sequence


class Converted(NamedTuple):
    """The result of a conversion. ``text`` is empty if the input has errors."""

    text: str
    errors: list[Problem]
    notes: list[str]
    """Messages about content that was dropped or rewritten."""


def convert(path: str, *, on_this_host: bool = True) -> Converted:
    """Convert a file to the other format. ``on_this_host`` also consults the addresses and the key file."""
    from corosyncd.config import yaml_file  # Imported lazily, so that reading corosync.conf does not need PyYAML.

    problems = Problems()
    tree = source.read(path, problems)
    if problems.errors:
        return Converted("", problems.finished()[0], [])
    notes = Problems()
    from_conf = path in problems.corosync_confs
    document = read_document(tree, problems)
    knet.check_secauth(document)
    if on_this_host:
        knet.check_stated(document)
    if unclear := [error for error in problems.errors if knet.is_unclear(error)]:
        return Converted("", unclear, [])
    tree = _converted(tree, "", notes)
    if from_conf:
        if knet.used(document) and not knet.ENCRYPTION_KEYS & document.values.keys():
            tree = _with_totem(tree, {"crypto_cipher": "none"})
            message = "the ring is not encrypted, which YAML must state explicitly: added 'none'"
            notes.warning(tree.place, "totem.crypto_cipher", message)
        text = yaml_file.write(tree, schema.LISTS)
    else:
        text = conf_file.write(tree, notes)
    if _has_comments(path):
        notes.warning(Place(path), "", "comments are not carried over")
    # Parse the result and compare it with the input, so that every loss is reported.
    name = "corosync.yaml" if from_conf else "corosync.conf"
    again = Problems()
    parse = yaml_file.parse if from_conf else conf_file.parse
    if not from_conf:
        again.corosync_confs.add(name)
    second = read_document(parse(name, text.encode("utf-8", "surrogateescape"), again), again)
    lost = [row.key for row in differences(comparable(document), comparable(second))]
    said = {problem.key for problem in notes.warnings}
    lines = [str(problem) for problem in notes.finished()[1]]
    lines += [f"{path}: {key}: this cannot be expressed in {name}" for key in lost if key not in said]
    # YAML is checked more strictly than corosync.conf, in which whatever Corosync accepts is only a warning.
    knet.check_secauth(second)
    rules.check(second, nodes_on_link_0(second))
    refusals = again.finished()[0] or (_refused_on_this_host(path, name, text) if from_conf and on_this_host else [])
    lines += [f"the daemon would not start with the result: {problem}" for problem in refusals]
    return Converted(text, [], lines)


def convert_for_corosync(yaml_path: str, conf_path: str) -> list[str]:
    """Replace a YAML file with a corosync.conf, and return the conversion's notes. Raises OSError, Failed.

    Both previous files are kept as FILE.bak. A corosync.conf that has the same settings stays, with its comments.
    """
    converted = convert(yaml_path, on_this_host=False)
    if converted.errors:
        raise Failed(f"{yaml_path} cannot be converted for Corosync: {converted.errors[0]}")
    is_current = all_keys_of({conf_path: read_text(conf_path) or ""}) == all_keys_of({conf_path: converted.text})
    if not is_current:
        replace_file(conf_path, converted.text.encode(errors="surrogateescape"), stat.S_IMODE(os.stat(yaml_path).st_mode))
    os.replace(yaml_path, f"{yaml_path}.bak")
    return [] if is_current else converted.notes


def _refused_on_this_host(path: str, name: str, text: str) -> list[Problem]:
    """Return the errors that only the converted file has.

    Errors in both files may just mean that it is meant for another host.
    """
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, name).write_bytes(text.encode(errors="surrogateescape"))
        errors = load(f"{folder}/{name}").errors
    known = {problem.key for problem in load(path).errors} if errors else set()
    return [replace(problem, file=name) for problem in errors if problem.key not in known]


def _converted(section: Mapping, path: str, notes: Problems) -> Mapping:
    """Return the section without ineffective values, and with YAML's booleans replaced by the equivalent keywords."""
    kinds = schema.SECTIONS[path].kinds() if path in schema.SECTIONS else {}

    def converted(node: Node, name: str, kind: Kind | None) -> Node | None:
        if isinstance(node, Mapping):
            return _converted(node, name, notes)
        if isinstance(node, Sequence):
            items = [converted(item, name, kind) for item in node.items]
            return Sequence([item for item in items if item is not None], node.place)
        if kind is not None and not kind.upstream_checks and not _fits(kind, node):
            notes.warning(node.place, name, f"{quoted(node.text)} has no effect and is omitted")
            return None
        return replace(node, text=translated(node, kind.booleans if kind else None), plain=False)

    entries = []
    for key, node in section.entries:
        new = converted(node, f"{path}.{key.text}" if path else key.text, kinds.get(key.text))
        if new is not None:
            entries.append((key, new))
    return Mapping(entries, section.place)


def _fits(kind: Kind, scalar: Scalar) -> bool:
    try:
        kind.parse(scalar)
    except ValueError:
        return False
    return True


def _with_totem(tree: Mapping, settings: dict[str, str]) -> Mapping:
    """Return the tree with these settings appended to its totem section."""
    added = [(Scalar(name, tree.place), Scalar(value, tree.place)) for name, value in settings.items()]
    entries: list[tuple[Scalar, Node]] = []
    for key, node in tree.entries:
        if key.text == "totem":
            last = node.items[-1] if isinstance(node, Sequence) else node
            assert isinstance(last, Mapping)
            new = Mapping([*last.entries, *added], last.place)
            node = Sequence([*node.items[:-1], new], node.place) if isinstance(node, Sequence) else new
        entries.append((key, node))
    return Mapping(entries, tree.place)


def _has_comments(path: str) -> bool:
    with open(path, "rb") as file:
        return any(line.lstrip().startswith(b"#") for line in file.read(source.MAXIMUM_FILE_SIZE).splitlines())
