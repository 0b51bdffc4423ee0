"""The command line of the daemon (corosync(8), docs/protocol/configuration.md §19.1)."""

from __future__ import annotations

import argparse
import sys
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path
from typing import Any, NoReturn

from corosyncd.config.source import DEFAULT_FILES

EXIT_USAGE = 1


@dataclass(slots=True)
class Options:
    """The parsed command line."""

    file: str = ""
    """The configuration file, or an empty string for the default."""
    foreground: bool = False
    test: bool = False
    version: bool = False
    strict: bool = False
    lock_file: Path | None = None
    announce_exit: bool = False


class _Parser(argparse.ArgumentParser):
    """An argument parser that exits with upstream's status for usage errors, and also for -h, which upstream treats as one."""

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:
        """Leave only unknown options over. Corosync ignores operands, and scripts run ``corosync start``."""
        options, rest = super().parse_known_args(args, namespace)
        unknown = [word for word in takewhile("--".__ne__, rest) if word.startswith("-") and word != "-"]
        if not unknown and (operands := [word for word in rest if word != "--"]):
            sys.stderr.write(f"{self.prog}: warning: ignoring {' '.join(operands)!r}; a configuration file needs -c\n")
        return options, unknown

    def error(self, message: str) -> NoReturn:
        self.print_usage(sys.stderr)
        sys.stderr.write(f"{self.prog}: {message}\n")
        raise SystemExit(EXIT_USAGE)


class _Help(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> NoReturn:
        parser.print_help(sys.stderr)
        raise SystemExit(EXIT_USAGE)


def parse(arguments: list[str]) -> Options:
    """Parse the arguments. For -h or a usage error, print to standard error and raise SystemExit(1)."""
    return build_parser().parse_args(arguments, Options())


def build_parser() -> argparse.ArgumentParser:
    """Return the parser, which also generates the manual's option list."""
    parser = _Parser(prog="corosyncd", description="Corosync's cluster engine.", add_help=False)
    parser.add_argument("-h", action=_Help, nargs=0, default=argparse.SUPPRESS, help="show this help")
    parser.add_argument(
        "-c",
        dest="file",
        type=lambda path: str(_absolute(path)),
        metavar="FILE",
        help=f"configuration (default {' or '.join(DEFAULT_FILES)})",
    )
    parser.add_argument(
        "-l", dest="lock_file", type=_absolute, metavar="FILE", help="pid and lock file (default corosync.pid in run_dir)"
    )
    parser.add_argument("-f", dest="foreground", action="store_true", help="stay in the foreground")
    parser.add_argument("-t", dest="test", action="store_true", help="check the configuration and exit")
    parser.add_argument("-v", dest="version", action="store_true", help="show the version and exit")
    parser.add_argument("--strict", action="store_true", help="unknown keys are errors")
    parser.add_argument(
        "--announce-exit", action="store_true", help="notify the other nodes that the daemon was killed (for init systems)"
    )
    return parser


def _absolute(path: str) -> Path:
    """Make a path absolute, because the daemon changes its working directory."""
    return Path(path).absolute()
