"""Sphinx extension that fills the reference pages from the code."""

from __future__ import annotations

import argparse
import inspect
import re
import sys
from importlib import import_module
from typing import Any, Final, get_type_hints

from docutils import nodes
from sphinx.application import Sphinx
from sphinx.environment import BuildEnvironment
from sphinx.util import logging
from sphinx.util.docutils import SphinxDirective

from coroipc import errors
from corosyncctl.commands.arguments import COMMANDS, parser
from corosyncd import TRANSPORTS
from corosyncd.config import schema
from corosyncd.config.kinds import Text
from corosyncd.config.setting import Setting

_FULL_RANGE: Final = re.compile(r" from 0 to (4294967295|18446744073709551615)$")
_ERROR_NAME: Final = re.compile(rf"(?<!\S)({'|'.join(error.__name__ for error in errors.CorosyncError.__subclasses__())})\b")
_LEGACY_SECTIONS: Final = ("totem.interface.member", "logging.logging_daemon", "nozzle")


class Settings(SphinxDirective):
    """A definition list of one section's keys, completed with the schema's types, defaults and reload behaviour."""

    required_arguments = 1
    has_content = True

    def run(self) -> list[nodes.Node]:
        self.env.note_dependency(schema.__file__)
        section = self.arguments[0]
        declared = schema.SECTIONS[section].settings()
        result = nodes.definition_list(classes=["settings"])
        for item in self.parse_content_to_nodes()[0].children:
            heading, definition = item.children
            assert isinstance(definition, nodes.definition)
            keys = heading.astext().split(", ")
            term = nodes.term("", "", nodes.literal(text=heading.astext()))
            for key in keys:
                name = f"{section}.{key}"
                if key not in declared:
                    raise self.error(f"{name} is not in the schema")
                term["ids"].append(name)
                self.env.domains.standard_domain.note_object("confval", name, name)
            setting = declared[keys[0]]
            if setting.default is not None and "Default:" in definition.astext():
                raise self.error(f"the default of {name} comes from the schema; remove it from the text")
            definition += nodes.paragraph(text=_facts(setting), classes=["setting-facts"])
            result += nodes.definition_list_item("", term, definition)
        return [result]


def _facts(setting: Setting) -> str:
    kind = setting.kind
    allowed = "a string" if isinstance(kind, Text) and not kind.described else _FULL_RANGE.sub("", kind.allowed)
    note = f" ({setting.note})" if setting.note else ""
    transports = "" if setting.transports == TRANSPORTS else f" Transport: {', '.join(setting.transports)}."
    default = "" if setting.default is None else f" Default: {setting.default}."
    return f"Value: {allowed.removeprefix('one of: ')}.{default} Reload: {setting.on_reload.value}{note}.{transports}"


def _check_settings(_app: Sphinx, env: BuildEnvironment) -> None:
    documented = {name for kind, name in env.domains.standard_domain.objects if kind == "confval"}
    documented |= {f"logging.logger_subsys.{key}" for key in schema.Subsystem.settings()}
    for path, section in schema.SECTIONS.items():
        for key in section.settings().keys() - section.obsolete.keys():
            if path not in _LEGACY_SECTIONS and f"{path}.{key}" not in documented:
                logging.getLogger(__name__).warning("%s.%s is not documented", path, key, location="reference/settings")


def corosyncctl_parser() -> argparse.ArgumentParser:
    """Return the parser with every subcommand loaded."""
    top = parser(None)
    for action in top._actions:
        for command in action.choices.values() if isinstance(action, argparse._SubParsersAction) else ():
            if command._subparsers:
                command.epilog = None  # Its example would appear under its last subcommand.
    return top


class CommandSummary(SphinxDirective):
    """A table of corosyncctl's commands, each linked to its section of the reference."""

    def run(self) -> list[nodes.Node]:
        self.env.note_dependency(inspect.getfile(parser))
        rows = (f"| `{name}` | {summary} |" for name, (_, summary) in COMMANDS.items())
        (table,) = self.parse_text_to_nodes("\n".join(["| Command | Purpose |", "|---|---|", *rows]))
        for name in list(table.findall(nodes.literal)):  # sphinx-argparse's sections have ids, but no labels to refer to.
            name.replace_self(nodes.reference("", "", name.deepcopy(), refid=f"corosyncctl-{name.astext()}"))
        return [table]


class Usage(SphinxDirective):
    """The help text of a Corosync-compatible command. These use getopt, so there is no parser to inspect."""

    required_arguments = 1

    def run(self) -> list[nodes.Node]:
        command = self.arguments[0]
        module = import_module(f"corosyncctl.compat.{command.removeprefix('corosync-')}")
        self.env.note_dependency(inspect.getfile(module))
        text = module.USAGE.replace("{}", command).strip().expandtabs()
        return [nodes.literal_block(text, text)]


class Members(SphinxDirective):
    """A module's public names, except the shared errors and the names listed after it."""

    required_arguments = 1
    final_argument_whitespace = True

    def run(self) -> list[nodes.Node]:
        path, *excluded = self.arguments[0].split()
        module = import_module(path)
        entries = []
        for name in set(module.__all__) - set(excluded):
            member = getattr(module, name)
            if getattr(member, "__module__", None) == errors.__name__:
                continue
            if hasattr(member, "_fields"):  # Show plain field types, without the wire layouts in their Annotated metadata.
                member.__annotations__ = member.__new__.__annotations__ = get_type_hints(member)
            if inspect.isclass(member):
                entries.append(f".. autoclass:: {name}\n   :class-doc-from: class")
            elif inspect.isfunction(member):
                entries.append(f".. autofunction:: {name}")
            else:
                entries.append(f".. data:: {name}\n   :value: {member!r}")
        return self.parse_text_to_nodes("\n\n".join(sorted(entries)))


class Errors(SphinxDirective):
    """The exception classes that all libraries share."""

    def run(self) -> list[nodes.Node]:
        self.env.note_dependency(errors.__file__)
        subclasses = sorted(errors.CorosyncError.__subclasses__(), key=lambda error: error.__name__)
        classes: list[type[Exception]] = [errors.CorosyncError, *subclasses]
        return self.parse_text_to_nodes(
            "\n\n".join(f".. exception:: {error.__name__}\n\n   {error.__doc__}" for error in classes)
        )


def _edit_docstring(_app: Sphinx, _what: str, _name: str, _member: Any, _options: Any, lines: list[str]) -> None:
    """Remove the placeholder docstrings of named tuples, and link the names of exceptions."""
    if lines and lines[0].startswith(("Alias for field number", "Create new instance of")):
        lines.clear()
    lines[:] = [_ERROR_NAME.sub(r":exc:`~coroipc.errors.\1`", line) for line in lines]


def _flatten_arguments(_app: Sphinx, document: nodes.document) -> None:
    """Keep one heading per command: sphinx-argparse adds up to three more, and lists arguments that have no help."""
    for item in list(document.findall(nodes.option_list_item)):
        if not item.children[-1].astext():
            item.parent.remove(item)
    for section in list(document.findall(nodes.section)):
        if section.children[0].astext() in ("Positional Arguments", "Named Arguments", "Sub-commands"):
            section.parent.replace(section, [child for child in section.children[1:] if child.children])


def _restore_modules(package: str) -> None:
    """Let a package's public classes name the modules that define them, where autodoc finds their attributes' docstrings."""
    public = import_module(package)
    for name in [each for each in sys.modules if each.startswith(f"{package}.")]:
        for defined in set(re.findall(r"^class (\w+)", inspect.getsource(sys.modules[name]), re.MULTILINE)) & {*public.__all__}:
            getattr(public, defined).__module__ = name


def setup(app: Sphinx) -> None:
    _restore_modules("libcpg.replication")
    app.add_directive("settings", Settings)
    app.add_directive("members", Members)
    app.add_directive("errors", Errors)
    app.add_directive("command-summary", CommandSummary)
    app.add_directive("usage", Usage)
    app.connect("doctree-read", _flatten_arguments, priority=100)  # Before the table of contents is collected.
    app.connect("env-updated", _check_settings)
    app.connect("autodoc-process-docstring", _edit_docstring)
