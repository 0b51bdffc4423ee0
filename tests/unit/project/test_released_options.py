"""Every subcommand, option and choice of any release is still accepted. Run this file to pin new ones."""

import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from corosyncctl.commands.arguments import parse
from corosyncsim.__main__ import _parser

ROOT = Path(__file__).parents[3]
PINNED = ROOT / "tests/data/released_options.txt"
RELEASED = set(PINNED.read_text().splitlines())
DEFECTS = {line for line in RELEASED if " --defect=" in line}


def offered():
    # Use another process, because the commands change signal masks and the garbage collector before parsing.
    listed = subprocess.check_output([sys.executable, "tests/support/command_lines.py"], cwd=ROOT, text=True)
    return set(listed.splitlines())


@pytest.mark.extensive
def test_options():
    lines = offered()
    assert sorted(RELEASED - DEFECTS - lines) == []
    assert sorted(lines - RELEASED) == [], "to pin these, run: python tests/unit/project/test_released_options.py"


def test_defect_names():
    parser, accepted = _parser(), set()
    for line in DEFECTS:
        _, command, option = line.split(" ", 2)
        with suppress(SystemExit):
            parser.parse_args([command, option, *(["1"] if command == "replay" else [])])
            accepted.add(line)
    assert sorted(DEFECTS - accepted) == []


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("restart --al", "all", True),
        ("stop --dry --a", "all", True),
        ("stop n1 --allo web", "allow_outage", ["web"]),
        ("restart --run=--a n1", "command", "--a"),
        ("stop -- --a", "node", ["--a"]),
        ("node set n2=192.0.2.2 --a=n3", "assume_down", ["n3"]),
        ("setup n1=192.0.2.1 --t", "two_node", True),
    ],
)
def test_a_later_option_does_not_take_an_abbreviation(line, name, value):
    assert getattr(parse(line.split()), name) == value


def test_abbreviations_of_the_diagnosis():
    assert parse(["explain", "--re", "n1=file"]).record == parse(["explain", "--record", "n1=file"]).record
    with pytest.raises(SystemExit, match="0"):
        parse(["events", "--h"])


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("run --l cluster", "level", "cluster"),
        ("run --di site", "distance", "site"),
        ("run --nod 2-3", "nodes", (2, 3)),
        ("run --node=2-3", "nodes", (2, 3)),
        ("replay 1 --n 2-3", "nodes", (2, 3)),
        ("replay 1 --no 2-3", "nodes", (2, 3)),
        ("replay 1", "nodes", (3, 7)),
    ],
)
def test_abbreviations_of_the_simulator(line, name, value):
    assert getattr(_parser().parse_args(line.split()), name) == value


if __name__ == "__main__":
    PINNED.write_text("".join(f"{line}\n" for line in sorted(RELEASED | offered())))
