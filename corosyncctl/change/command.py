"""The common handling of a command that changes the cluster: interrupts, releasing the lock, and the final report."""

from __future__ import annotations

import argparse
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NoReturn

from corosyncctl.agent.session import ClusterSession
from corosyncctl.tool import Failed, listed, printable

NOTHING_TO_DO: Final = "There is nothing to do."
"""Scripts look for this text."""


class Halted(Failed):
    """A failure whose message says how to continue, because a rerun would not help."""


@contextmanager
def cluster_session(options: argparse.Namespace) -> Iterator[ClusterSession]:
    """Yield a session, and release its lock on exit. After a failure or an interrupt, report whether anything was changed."""

    def interrupt(number: int, _frame: object) -> NoReturn:
        raise Failed(f"interrupted by {signal.Signals(number).name}")

    session = ClusterSession(options)
    before = {number: signal.signal(number, interrupt) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield session
    except Halted:
        raise
    except Failed as error:
        outcome = "The change is incomplete. Rerun the same command to finish it." if session.changed else "Nothing was changed."
        raise Failed(f"{error}.\n{outcome}") from None
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
        session.agents.lock.release()


def conclude(options: argparse.Namespace, session: ClusterSession, message: str) -> int:
    """Print the outcome of a command, and return its exit status."""
    print(printable("Dry run: nothing was changed." if options.dry_run else message))
    if not session.changed and not options.dry_run:
        print(NOTHING_TO_DO)
    if getattr(options, "skip", None) and not options.dry_run:
        print(printable(f"As soon as ssh reaches {listed(options.skip)} again, run corosyncctl config sync on this node."))
        print("If the daemon there is stopped, or has exited over its old file, use corosyncctl start after that.")
    if getattr(options, "assume_down", None) and not options.dry_run:
        print(
            printable(f"{listed(options.assume_down)} must never start with the old configuration: replace or delete it first.")
        )
    return 0
