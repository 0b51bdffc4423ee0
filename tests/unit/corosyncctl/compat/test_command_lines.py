"""Command-line parsing in the Corosync-compatible tools. Source: docs/protocol/tools.md §1 to §5."""

from __future__ import annotations

import subprocess
import sys

import pytest

from coroipc.errors import Status, TryAgain
from corosyncctl.commands.arguments import parser
from corosyncctl.compat import cfgtool, cmapctl, cpgtool, quorumtool
from corosyncctl.compat.cmapctl import parse_value
from corosyncctl.compat.conventions import LARGEST_U32, error_name, whole_number
from corosyncctl.compat.escapes import escaped
from corosyncctl.tool import Failed, as_text

SLOW = {"asyncio", "concurrent.futures", "email", "logging", "rich", "ssl", "subprocess", "yaml"}
"""Modules that take longer to load than a command may take."""
COMMANDS = [
    "compat.blackbox",
    "compat.cfgtool",
    "compat.cmapctl",
    "compat.cpgtool",
    "compat.keygen",
    "compat.quorumtool",
    "__main__",
    "commands.status",
]


@pytest.mark.parametrize(
    ("text", "number"),
    [
        ("1", 1),
        (" 7", 7),
        ("+7", 7),
        ("4294967295", LARGEST_U32),
        ("4294967296", None),
        ("0", None),
        ("-1", None),
        ("7x", None),
        ("", None),
    ],
)
def test_an_option_takes_a_whole_number_in_its_range(text: str, number: int | None) -> None:
    assert whole_number(text, 1, LARGEST_U32) == number


def test_bytes_are_shown_as_upstream_shows_them() -> None:
    assert escaped(b"a\\b\n\x00\xff") == "a\\\\b\\x0A\\x00\\xFFFFFFFF"
    assert as_text("büro\\\n".encode() + b"\x00\xff") == "büro\\\\\\x0A\\x00\\xFF"


def test_errors_have_the_names_that_programs_look_for() -> None:
    assert (error_name(TryAgain()), error_name(Status.NOT_EXIST), error_name(Status.OK)) == (
        "CS_ERR_TRY_AGAIN",
        "CS_ERR_NOT_EXIST",
        "CS_OK",
    )


@pytest.mark.parametrize(
    ("kind", "text", "value"),
    [
        ("u8", "255", 255),
        ("u8", "7 apples", 7),
        ("i8", "-128", -128),
        ("u64", "-1", 2**64 - 1),
        ("u64", "99999999999999999999", 2**64 - 1),
        ("i64", "99999999999999999999", 2**63 - 1),
        ("dbl", "-1.5e3", -1500.0),
        ("flt", ".5", 0.5),
        ("str", "some words", "some words"),
    ],
)
def test_a_value_is_read_as_far_as_it_is_a_number(kind: str, text: str, value: object) -> None:
    assert parse_value(kind, text) == value


@pytest.mark.parametrize(
    ("kind", "text", "message"),
    [
        ("u8", "300", "300 is not valid u8 integer"),
        ("i8", "128", "128 is not valid i8 integer"),
        ("u8", "-1", "-1 is not valid u8 integer"),
        ("u8", "abc", "abc is not valid u8 type value"),
        ("dbl", "x", "x is not valid dbl type value"),
        ("foo", "1", "Unknown type foo"),
        ("bin", "/nosuch", "Can't open input file: No such file or directory"),
    ],
)
def test_a_value_that_does_not_fit_its_type_is_refused_in_upstreams_words(kind: str, text: str, message: str) -> None:
    with pytest.raises(Failed) as refused:
        parse_value(kind, text)
    assert str(refused.value) == message


@pytest.mark.parametrize("tool", [cfgtool, cmapctl, cpgtool, quorumtool])
def test_every_command_has_a_help_text_that_needs_no_daemon(tool: object, capsys: pytest.CaptureFixture[str]) -> None:
    assert tool.main(["-h"]) == 0  # type: ignore[attr-defined]
    assert "-s" in capsys.readouterr().out or tool is cpgtool


@pytest.mark.parametrize(
    ("tool", "arguments", "message"),
    [
        (cmapctl, ["-x"], "invalid option -- 'x'"),
        (cmapctl, ["-m"], "option requires an argument -- 'm'"),
        (cfgtool, ["--nosuch"], "unrecognized option '--nosuch'"),
        (cfgtool, ["--kill"], "option '--kill' requires an argument"),
        (cmapctl, ["-s", "lab.x", "i8", "-5"], "invalid option -- '5'"),
    ],
)
def test_a_wrong_option_is_reported_as_getopt_does(
    tool: object, arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert tool.main(arguments) == 1  # type: ignore[attr-defined]
    assert capsys.readouterr().err.endswith(f": {message}\n")


@pytest.mark.extensive
@pytest.mark.parametrize("module", [*(f"corosyncctl.{name}" for name in COMMANDS), "corosyncd.daemon.main"])
def test_a_command_loads_nothing_that_takes_long(module: str) -> None:
    program = f"import sys; before = set(sys.modules); import {module}; print(*set(sys.modules) - before)"
    loaded = subprocess.run([sys.executable, "-c", program], text=True, stdout=subprocess.PIPE, check=True, timeout=60).stdout
    assert module in loaded.split()
    assert SLOW.intersection(loaded.split()) == set()


@pytest.mark.extensive
def test_the_class_for_asyncio_is_loaded_when_it_is_used() -> None:
    program = """
import sys, libcfg
assert "asyncio" not in sys.modules
from libcfg import AsyncCfg
assert "asyncio" in sys.modules and AsyncCfg is libcfg.AsyncCfg
try:
    libcfg.Another
except AttributeError as error:
    print(error)
"""
    said = subprocess.run([sys.executable, "-c", program], text=True, stdout=subprocess.PIPE, check=True, timeout=60).stdout
    assert said == "module 'libcfg' has no attribute 'Another'\n"


@pytest.mark.extensive
def test_status_compiles_no_pattern_for_text_logs() -> None:
    program = """
import re
compiled, compile_pattern = [], re.compile
re.compile = lambda pattern, *flags: compiled.append(str(pattern)) or compile_pattern(pattern, *flags)
import corosyncctl.commands.status
print([pattern for pattern in compiled if re.search("starting up|FAILED TO RECEIVE|message repeated|<clock>", pattern)])
"""
    assert subprocess.run([sys.executable, "-c", program], text=True, capture_output=True, timeout=60).stdout == "[]\n"


def test_parser_for_one_command_omits_the_others(capsys) -> None:
    with pytest.raises(SystemExit):
        parser("status").parse_args(["quarantine"])
    assert "invalid choice: 'quarantine'" in capsys.readouterr().err
    assert "quarantine" in parser("--help").format_help()
