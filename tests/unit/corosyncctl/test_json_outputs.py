"""The reference for ``--json`` covers every command. Cluster and interop tests check real output against it."""

import argparse

import pytest

from corosyncctl.commands.arguments import parser
from devtools.json_outputs import OUTPUTS, Groups
from devtools.json_outputs.shapes import deviations


def commands_with_json(command, words=()):
    if "--json" in command._option_string_actions:
        yield " ".join(words)
    for action in command._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, subcommand in action.choices.items():
                yield from commands_with_json(subcommand, (*words, name))


def test_every_command_with_the_option_is_documented():
    documented = {name.removesuffix(" --dry-run") for name in OUTPUTS}
    assert set(commands_with_json(parser(None))) == {"map" if name.startswith("map ") else name for name in documented}


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ({"schema": 1, "groups": []}, []),
        ({"groups": []}, ["$.schema is missing"]),
        ({"schema": 1, "groups": [], "more": 1}, ["$.more is not documented"]),
        ({"schema": 1, "groups": [{"name": 1, "members": []}]}, ["$.groups[0].name is 1, not <class 'str'>"]),
    ],
)
def test_the_check_sees_a_deviation(value, expected):
    assert list(deviations(value, Groups)) == expected
