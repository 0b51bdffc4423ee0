"""``python -m corosynclab``: an interactive local corosyncd cluster for trying out applications.

It runs until the ``stop`` command, Ctrl-C or end of input. Without a terminal and without any input, as in CI, it runs until it
gets a signal. Exit status: 0 after a clean shutdown, 1 if the lab could not start or clean up, or 128 plus the signal number if
interrupted.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from operator import methodcaller
from types import FrameType
from typing import Final, NoReturn

from corosyncd.extras import needs

with needs("daemon"):
    from corosynclab.lab import Lab
    from corosynclab.node import Node
    from corosynclab.overrides import SHORT_TOKEN
    from corosynclab.waiting import LabError

LARGEST: Final = 9
"""Maximum number of nodes. Each runs about a dozen processes."""
TOTEM: Final = SHORT_TOKEN
HELP: Final = """\
kill N ...    kill these daemons with SIGKILL
stop N ...    shut nodes down cleanly
start N ...   restart nodes
cut N ...     cut nodes off from all others, in addition to those that are cut off already
heal          let all nodes reach each other again
status        what every node sees
stop          shut down the lab (as do Ctrl-C and the end of input)
help          this list"""


class WrongCommand(Exception):
    """An invalid command. The message gives the problem and the valid alternatives."""


class CommandShell:
    """Executes interactive commands on a running lab."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._cut: set[int] = set()

    def execute(self, line: str) -> bool:
        """Execute one command line. Return False if it stops the lab. Raises WrongCommand or LabError."""
        match line.split():
            case []:
                pass
            case ["stop" | "quit" | "exit"]:
                return False
            case ["help"]:
                print(HELP)
            case ["status"]:
                self._show()
            case ["heal"]:
                self._cut.clear()
                self._lab.heal()
                self._settle()
            case ["kill" | "stop" | "start" | "cut" as verb, *words]:
                nodes = self._nodes(verb, words)
                if verb == "cut":
                    self._cut.update(node.number for node in nodes)
                    self._lab.cut(*self._cut)
                else:
                    self._each(nodes, methodcaller(verb), runs=verb != "start")
                self._settle()
            case _:
                raise WrongCommand(f"unknown command {line.strip()!r}; 'help' lists all")
        return True

    def _nodes(self, verb: str, words: Sequence[str]) -> list[Node]:
        known = {str(node.number): node for node in self._lab}
        if not words or not known.keys() >= set(words):
            wrong = ", ".join(word for word in words if word not in known)
            reason = f"there is no node {wrong}" if wrong else f"'{verb}' needs a node"
            raise WrongCommand(f"{reason}: the nodes are {' '.join(known)}, as in '{verb} {max(known)}'")
        return [known[word] for word in dict.fromkeys(words)]

    def _each(self, nodes: Sequence[Node], action: Callable[[Node], object], *, runs: bool) -> None:
        """Apply ``action`` to the nodes, after checking that all are running (or all stopped, if ``runs`` is false)."""
        for node in nodes:
            if (node.process is not None) != runs:
                raise WrongCommand(f"node {node.number} {'is not running' if runs else 'is already running'}")
        for node in nodes:
            action(node)

    def _settle(self) -> None:
        """Wait until each partition has formed its ring, then print the status."""
        running = {node.number for node in self._lab if node.process is not None}
        for group in (running - self._cut, *({number} for number in running & self._cut)):
            self._lab.wait_ring(group)
        self._show()

    def _show(self) -> None:
        for node in self._lab:
            seen = node.membership() if node.process is not None else None
            if node.process is None:
                state = "is not running"
            elif seen is None:
                state = "is not responding"
            else:
                state = f"sees {' '.join(map(str, sorted(seen.members)))}, {'quorate' if seen.quorate else 'no quorum'}"
            print(f"node {node.number}: {state}{', cut off' if node.number in self._cut else ''}")


def serve_page(node: Node) -> str:
    """Start ``corosyncctl serve`` for a node on a free port. Return the page's URL, or the error message."""
    server = node.popen(sys.executable, "-m", "corosyncctl", "serve", "--listen", "127.0.0.1:0", "--config", node.file)
    assert server.stdout is not None
    return server.stdout.readline().strip().removeprefix("page: ")


def introduce(lab: Lab) -> None:
    """Print how to connect to each node."""
    for node in lab:
        print(f"node {node.number}: instance {node.instance}")
        print(f"  try            COROSYNC_INSTANCE={node.instance} {PROGRAM}")
        print(f"  log            {node.output}")
        print(f"  configuration  {node.file}")
    print(f"live page of node 1: {serve_page(lab[1])}")
    print("Clients started with that variable connect to that node. 'help' lists the commands, 'stop' shuts everything down.")


PROGRAM: Final = "python -c 'import libquorum; print(libquorum.Quorum(timeout=30).getquorate())'"


def interact(lab: Lab) -> None:
    """Execute commands from standard input until ``stop`` or end of input."""
    shell = CommandShell(lab)
    for line in _commands():
        try:
            if not shell.execute(line):
                return
        except (WrongCommand, LabError) as error:
            print(error)


def _commands() -> Iterator[str]:
    """Yield the lines of standard input. If there are none and it is not a terminal, wait for a signal instead."""
    is_terminal = attended = sys.stdin is not None and sys.stdin.isatty()
    with suppress(EOFError, OSError):  # nohup opens standard input for writing only.
        while sys.stdin is not None:
            yield input("lab> " if is_terminal else "")
            attended = True
    if not attended:
        print("There is no input, so the lab runs until it gets SIGTERM or SIGINT.", flush=True)
        while True:
            signal.pause()


def main() -> int:
    """Start a lab, execute commands, clean up, and return the exit status."""
    parser = argparse.ArgumentParser(prog="corosynclab", description="Run a local corosyncd cluster for testing applications.")
    parser.add_argument(
        "--nodes", type=int, default=3, choices=range(1, LARGEST + 1), metavar="N", help=f"number of nodes: 1 to {LARGEST} (3)"
    )
    parser.add_argument("--name", default="lab", help="the nodes' instances are NAME-1, NAME-2 ... (lab)")
    options = parser.parse_args()
    with suppress(ImportError):
        import readline  # noqa: F401  # Gives input() its history.
    # A shell starts background jobs with SIGINT ignored, so install a handler for it too.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # nohup ignores it.
            signal.signal(number, _interrupted)
    try:
        with Lab(options.nodes, name=options.name, totem=TOTEM) as lab:
            try:
                print(f"starting {options.nodes} nodes", flush=True)
                lab.start()
                introduce(lab)
                interact(lab)
            finally:
                for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
                    signal.signal(number, signal.SIG_IGN)  # Do not let a signal interrupt the cleanup.
    except LabError as error:
        print(f"corosynclab: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt as interrupt:
        return 128 + (interrupt.args[0] if interrupt.args else signal.SIGINT)
    return 0


def _interrupted(number: int, _frame: FrameType | None) -> NoReturn:
    raise KeyboardInterrupt(number)


if __name__ == "__main__":
    sys.exit(main())
