"""``corosyncctl config``: creates, checks, shows, converts, compares and changes configuration files."""

from __future__ import annotations

import argparse
import json
import sys
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

from corosyncctl.agent import portable
from corosyncctl.change.options import add_common_arguments
from corosyncctl.cluster.in_force import in_force, quorum_contradiction
from corosyncctl.commands import new_cluster
from corosyncctl.tool import aligned, counted, printable
from corosyncd.config import redaction, source
from corosyncd.config.differences import Difference, comparable, differences
from corosyncd.config.document import read_document
from corosyncd.config.load import load
from corosyncd.config.problems import Problem, Problems

BAD: Final = 1
"""Exit status: a file has errors, files differ, or something was refused."""
SECRETS: Final = frozenset(("totem.key",))


def add_config(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``config`` and its commands."""
    commands = parser.add_subparsers(metavar="COMMAND", required=True)

    def add(name: str, run: Any, text: str) -> argparse.ArgumentParser:
        command = commands.add_parser(name, help=text, description=f"{text[0].upper()}{text[1:]}.")
        command.set_defaults(run=run)
        return command

    default = " or ".join(source.DEFAULT_FILES)
    new = add("new", new_cluster.new, "write a complete configuration and a key for an encrypted cluster")
    check = add("check", _check, "report all problems in a configuration")
    show = add("show", _show, "print the effective settings, including defaults")
    convert = add("convert", _convert, "convert between corosync.conf and YAML")
    diff = add("diff", _diff, "compare configurations in either format")
    sync = add("sync", _sync, "copy this node's configuration to all nodes over ssh, and reload")
    add_common_arguments(sync)
    sync.add_argument(
        "--force", action="store_true", help="overrule newer settings on other nodes, and discard their own content"
    )
    assign = add("set", _set, "change settings in every node's file over ssh, and reload")
    assign.add_argument(
        "setting",
        nargs="+",
        metavar="KEY=VALUE",
        help="such as totem.token=5000 or nodelist.node.NAME.quorum_votes=2; an empty value removes the setting",
    )
    add_common_arguments(assign)
    new_cluster.add_arguments(new)
    for command in (check, show):
        command.add_argument("file", nargs="?", default="", help=f"the configuration (default: {default})")
        command.add_argument("--node", default="", help="check it for this node (name, address or id) instead of this host")
        command.add_argument("--json", action="store_true", help="print JSON")
    check.add_argument("--strict", action="store_true", help="unknown and obsolete keys are errors")
    convert.add_argument("file", help="input file; the format is detected from its name or content")
    convert.add_argument("-o", "--output", metavar="FILE", help="output file (default: standard output)")
    convert.add_argument("--force", action="store_true", help="overwrite the output file")
    diff.add_argument("file", nargs="+", help="the configurations; a single one is compared with this host's")
    diff.add_argument("--json", action="store_true", help="print JSON")


def _check(options: argparse.Namespace) -> int:
    loaded = load(options.file, strict=options.strict, hint=options.node, host=portable.host_facts())
    file = source.choose(options.file)[0]
    errors = loaded.errors
    if not errors and (contradiction := quorum_contradiction(loaded)):
        errors = [Problem(file, 0, 0, "quorum", "", "", contradiction, 20)]
    warnings = loaded.warnings
    if options.json:
        described = {"errors": [asdict(each) for each in errors], "warnings": [asdict(each) for each in warnings]}
        print(json.dumps({"schema": 1, "file": file, **described}))
        return BAD if errors else 0
    _print_problems(warnings, " (warning)")
    _print_problems(errors)
    if errors:
        print(f"{counted(len(errors), 'error')}: the daemon would not start, and a reload would be refused")
        return BAD
    warned = f", {counted(len(loaded.warnings), 'warning')}" if loaded.warnings else ""
    print(f"{file} is valid: {counted(len(loaded.nodes), 'node')}{warned}")
    return 0


def _show(options: argparse.Namespace) -> int:
    loaded = load(options.file, hint=options.node, host=portable.host_facts())
    if loaded.errors:
        _print_problems(loaded.errors, to=sys.stderr)
        return BAD
    settings = in_force(loaded)
    if options.json:
        values = {name: {"value": value, "written": written} for name, (value, written) in settings.items()}
        print(json.dumps({"schema": 1, "file": loaded.settings["file"], "settings": values}))
        return 0
    width = max(map(len, settings))
    for name, (value, written) in settings.items():
        origin = "  (default)" if written is None else f"  ({written} in the file)" if written != value else ""
        print(printable(f"{name:{width}}  {value}{origin}"))
    return 0


def _convert(options: argparse.Namespace) -> int:
    from corosyncctl.commands.convert import write_converted

    return write_converted(options)


def _sync(options: argparse.Namespace) -> int:
    from corosyncctl.commands.sync import sync

    return sync(options)


def _set(options: argparse.Namespace) -> int:
    from corosyncctl.commands.set_setting import set_settings

    return set_settings(options)


def _diff(options: argparse.Namespace) -> int:
    files = options.file if len(options.file) > 1 else [source.choose()[0], *options.file]
    configurations = []
    for file in files:
        problems = Problems()
        tree = source.read(file, problems)
        if problems.errors:
            _print_problems(problems.finished()[0], to=sys.stderr)
            return BAD
        configurations.append(comparable(read_document(tree, problems)))
    rows = [
        Difference(redaction.redacted(key), tuple(redaction.shown(key, value) for value in values))
        for key, values in differences(*configurations)
    ]
    shown = [("differs",) * len(files) if row.key in SECRETS else row.values for row in rows]
    if options.json:
        keys = {row.key: list(values) for row, values in zip(rows, shown, strict=True)}
        print(json.dumps({"schema": 1, "files": files, "differences": keys}))
    elif not rows:
        print("the configurations are equivalent")
    else:
        table = [("", *_short(files))]
        table += [(row.key, *(value or "-" for value in values)) for row, values in zip(rows, shown, strict=True)]
        for line in aligned(table):
            print(printable("  ".join(line).rstrip()))
    return BAD if rows else 0


def _short(files: list[str]) -> list[str]:
    """Return the files' base names, or the full paths if the base names are ambiguous."""
    names = [Path(file).name for file in files]
    return names if len(set(names)) == len(names) else files


def _print_problems(problems: list[Problem], mark: str = "", to: Any = None) -> None:
    for problem in problems:
        print(f"{problem}{mark}", file=to)
