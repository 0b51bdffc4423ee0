"""``--help`` groups the commands, and gives each an example that parses."""

import shlex

import pytest

from corosyncctl.__main__ import main
from corosyncctl.commands.arguments import COMMANDS, parser
from corosyncctl.commands.help import GROUPS
from tests.unit.corosyncctl.command_tree import commands


def test_each_command_is_in_one_group():
    assert sorted(name for names in GROUPS.values() for name in names) == sorted(COMMANDS)


@pytest.mark.extensive
@pytest.mark.parametrize("command", sorted({*COMMANDS, *commands(parser(None))}))
def test_the_example_of_each_command_parses(capsys, command):
    with pytest.raises(SystemExit, match="0"):
        main([*command.split(), "--help"])
    example = capsys.readouterr().out.partition("Example:\n  corosyncctl ")[2]
    assert example.startswith(command)
    assert parser(command.split()[0]).parse_args(shlex.split(example)).run


@pytest.mark.parametrize(("guess", "answer"), [("node list", "status"), ("link", "status"), ("device status", "quorum")])
def test_a_natural_guess_points_to_the_right_command(capsys, guess, answer):
    with pytest.raises(SystemExit, match="2"):
        main(guess.split())
    assert f"use corosyncctl {answer}." in capsys.readouterr().err
