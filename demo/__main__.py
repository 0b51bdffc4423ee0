"""``python -m demo``. Exit status: 0, every claim held; 1, one did not; 128 and the signal's number, interrupted."""

from __future__ import annotations

import asyncio
import signal
import sys
import traceback
from collections.abc import Callable, Sequence

from corosynclab import Lab
from demo.node import Node
from demo.screen import Screen
from demo.story import ClaimFailed, Story
from demo.waiting import Changes

LIMIT = 55.0
"""Seconds that the whole may take."""
LOG_LINES = 15
"""Of each node's log, when something went wrong."""
FAILED = 1
TOTEM = {
    "transport": "knet",
    "crypto_cipher": "aes256",
    "crypto_hash": "sha256",
    "token": 1000,  # Shorter than the default of 3000, so that a node's death is seen soon,
    "token_coefficient": 0,  # and with nothing added for the third node.
}
VERDICTS = {0: "all checks passed", FAILED: "some checks failed"}


async def main(screen: Screen) -> int:
    """Show everything; the exit status."""
    changes = Changes()
    lab = Lab(3, totem=TOTEM)
    nodes = [Node(daemon, changes) for daemon in lab]
    screen.show(nodes)
    interrupted = cancelled_by_signals()
    status = FAILED
    try:
        async with asyncio.timeout(LIMIT):
            held = await perform(lab, nodes, changes, screen)
        status = 0 if held else FAILED
    except TimeoutError:
        screen.claim(f"the demo finishes within {LIMIT:.0f} s", False)
    except Exception:
        screen.raw(traceback.format_exc().splitlines())
    except asyncio.CancelledError:
        if not interrupted:
            raise
        status = 128 + interrupted[0]
    finally:
        logs = [] if status == 0 else [line for daemon in lab for line in daemon.log(LOG_LINES).splitlines()]
        on_signals(lambda _number: None)  # Nothing interrupts this, not even a terminal that is no more: no output before it.
        for node in nodes:
            await node.program.end()
        # A cancelled kill or stop continues in its thread, and would end a node while the lab is closing it.
        await asyncio.get_running_loop().shutdown_default_executor()
        traces = lab.close()
    if interrupted:
        screen.note(f"interrupted by {signal.Signals(interrupted[0]).name}")
    screen.claim(" ".join(["nothing is left: no process, no file, nothing in /dev/shm", *traces]), not traces)
    if logs and not interrupted:
        screen.raw(logs)
    return FAILED if traces else status


async def perform(lab: Lab, nodes: Sequence[Node], changes: Changes, screen: Screen) -> bool:
    """The story, with what observes the nodes beside it; whether every claim held."""
    held = False
    try:
        async with asyncio.TaskGroup() as background:
            await Story(lab, nodes, changes, screen, background).tell()
            raise StoryEnded
    except* StoryEnded:
        held = True
    except* ClaimFailed:
        pass  # The viewer has seen it.
    return held


class StoryEnded(Exception):
    """Ends the tasks that observe the nodes: a task group knows no other way."""


def cancelled_by_signals() -> list[int]:
    """Let a signal cancel the present task, once; the list gets its number."""
    task = asyncio.current_task()
    assert task is not None
    received: list[int] = []

    def interrupt(number: int) -> None:
        if not received:
            received.append(number)
            task.cancel()

    on_signals(interrupt)
    return received


def on_signals(handler: Callable[[int], None]) -> None:
    """What Ctrl-C, a lost terminal, or the system's wish that we end shall do."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, handler, number)


if __name__ == "__main__":
    sys.stdout.reconfigure(errors="replace")  # type: ignore[union-attr]
    with Screen() as shown:
        result = asyncio.run(main(shown))
    shown.verdict(VERDICTS.get(result, "interrupted"), result == 0)
    sys.exit(result)
