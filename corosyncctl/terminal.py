"""Tables and progress output, using rich. Markup is disabled, and colour needs a terminal and no NO_COLOR."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

from rich.console import Console
from rich.table import Table
from rich.text import Text

from corosyncctl.tool import listed, printable


def console() -> Console:
    """Return a console for standard output. In a pipe, lines are not wrapped."""
    terminal = sys.stdout.isatty()
    return Console(markup=False, emoji=False, highlight=False, force_terminal=terminal, width=None if terminal else 10_000)


def text(content: str, style: str = "") -> Text:
    """Return literal text."""
    return Text(printable(content), style)


def table(*headings: str) -> Table:
    """Return a table without borders."""
    result = Table(box=None, pad_edge=False)
    for heading in headings:
        result.add_column(text(heading), overflow="fold")
    return result


@contextmanager
def progress(step: str, names: Iterable[str]) -> Iterator[Callable[[str, str, bool], None]]:
    """Show the nodes that a step is waiting for. Yields a function that prints a node's result as a success or failure."""
    waiting, screen = list(names), console()
    width = max(map(len, waiting), default=0)
    with screen.status(text(f"{step}: {listed(waiting)}")) as spinner:

        def finished(name: str, result: str, good: bool) -> None:
            waiting.remove(name)
            screen.print(text(f"{step:9} {name:{width}}  ") + text(result, "green" if good else "red"), soft_wrap=True)
            spinner.update(text(f"{step}: {listed(waiting)}"))

        yield finished
