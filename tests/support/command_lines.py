"""Lists the subcommands, arguments and choices that the users' commands accept, one per line."""

import argparse
import getopt
import re
import signal
import sys
import tomllib
from pathlib import Path
from pkgutil import resolve_name
from unittest.mock import patch


class Parsing(BaseException):
    """Stops a command before it acts, carrying its parser or its getopt specification."""


def stop_argparse(parser, *_):
    raise Parsing(parser)


def stop_at_subcommands(parser, *arguments, parse=argparse.ArgumentParser.parse_known_args):
    """Let corosyncctl take out its common options first."""
    return stop_argparse(parser) if subcommands(parser) else parse(parser, *arguments)


def stop_getopt(_arguments, short, long=()):
    raise Parsing((short, long))


def parser_of(target, *words):
    with (
        patch.object(argparse.ArgumentParser, "parse_args", stop_argparse),
        patch.object(argparse.ArgumentParser, "parse_known_args", stop_at_subcommands),
        patch.object(getopt, "gnu_getopt", stop_getopt),
        patch.object(signal, "signal"),
        patch.object(sys, "argv", ["command", *words]),
    ):
        try:
            resolve_name(target)()
        except Parsing as stop:
            return stop.args[0]
    raise AssertionError(f"{target} did not parse its arguments")


def subcommands(parser):
    return {name: sub for each in parser._actions if each.nargs == argparse.PARSER for name, sub in each.choices.items()}


def argparse_lines(command, parser):
    """Yield a line for each accepted form, so that accepting more never removes a line."""
    yield command
    positions = [each for each in parser._actions if not each.option_strings]
    for action in parser._actions:
        if action.nargs == argparse.PARSER or isinstance(action, argparse._HelpAction):
            continue
        counts = {None: [1], "?": [0, 1], "+": [1, 2], "*": [0, 1, 2], "...": [0, 1, 2]}.get(action.nargs, [action.nargs])
        for name in action.option_strings or [f"<{positions.index(action) + 1}>"]:
            yield from (f"{command} {name}{' VALUE' * count}" for count in counts)
            yield from (f"{command} {name}={choice}" for choice in action.choices or ())
    for name, sub in subcommands(parser).items():
        yield from argparse_lines(f"{command} {name}", sub)


def getopt_lines(command, short, long):
    yield from (f"{command} -{letter}{' VALUE' * len(colon)}" for letter, colon in re.findall(r"(\w)(:?)", short))
    yield from (f"{command} --{name.replace('=', ' VALUE')}" for name in long)


def command_lines():
    commands = tomllib.loads(Path("pyproject.toml").read_text())["project"]["scripts"]
    commands["corosynclab"] = "corosynclab.__main__:main"
    for command, target in commands.items():
        yield command
        if command == "corosync-blackbox":  # It has no options.
            continue
        parser = parser_of(target, "-h")
        yield from getopt_lines(command, *parser) if isinstance(parser, tuple) else argparse_lines(command, parser)
        if command == "corosyncctl":  # It declares only the arguments of the chosen subcommand.
            for name in subcommands(parser):
                yield from argparse_lines(command, parser_of(target, name))


if __name__ == "__main__":
    sys.path[0] = str(Path.cwd())
    print(*sorted(set(command_lines())), sep="\n")
