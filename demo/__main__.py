"""The demo's entry point. Exit status: 0 if all checks passed, 1 if one failed, or 128 plus the signal number if interrupted."""

from __future__ import annotations

import asyncio
import signal
import sys
import traceback
from collections.abc import Callable, Sequence

from corosynclab import Lab
from demo.node import ObservedNode
from demo.screen import Screen
from demo.story import ClaimFailed, Story
from demo.waiting import Changes

LIMIT = 55.0
"""Time limit for the whole demo, in seconds."""
LOG_LINES = 15
"""Number of lines shown from each node's log after a failure."""
FAILED = 1
TOTEM = {
    "transport": "knet",
    "crypto_cipher": "aes256",
    "crypto_hash": "sha256",
    "token": 1000,  # Shorter than the default of 3000, so that a failed node is detected sooner.
    "token_coefficient": 0,  # Do not extend the token timeout for the third node.
}
VERDICTS = {0: "all checks passed", FAILED: "some checks failed"}


async def main(screen: Screen) -> int:
    """Run the demo and return the exit status."""
    changes = Changes()
    lab = Lab(3, totem=TOTEM)
    nodes = [ObservedNode(daemon, changes) for daemon in lab]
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
        on_signals(lambda _number: None)  # Ignore signals, and print nothing until cleanup is done: the terminal may be gone.
        for node in nodes:
            await node.program.end()
        # A cancelled kill or stop keeps running in its thread, and would race with closing the lab.
        await asyncio.get_running_loop().shutdown_default_executor()
        traces = lab.close()
    if interrupted:
        screen.note(f"interrupted by {signal.Signals(interrupted[0]).name}")
    screen.claim(" ".join(["nothing is left: no process, no file, nothing in /dev/shm", *traces]), not traces)
    if logs and not interrupted:
        screen.raw(logs)
    return FAILED if traces else status


async def perform(lab: Lab, nodes: Sequence[ObservedNode], changes: Changes, screen: Screen) -> bool:
    """Run the demo's steps while background tasks observe the nodes. Return whether all checks passed."""
    held = False
    try:
        async with asyncio.TaskGroup() as background:
            await Story(lab, nodes, changes, screen, background).tell()
            raise StoryEnded
    except* StoryEnded:
        held = True
    except* ClaimFailed:
        pass  # The failure has already been displayed.
    return held


class StoryEnded(Exception):
    """Raised to cancel the observer tasks, because a task group has no cancel method."""


def cancelled_by_signals() -> list[int]:
    """Make the first signal cancel the current task. Return a list to which that signal's number is appended."""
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
    """Install ``handler`` for SIGINT, SIGTERM and SIGHUP."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, handler, number)


if __name__ == "__main__":
    sys.stdout.reconfigure(errors="replace")  # type: ignore[union-attr]
    with Screen() as shown:
        result = asyncio.run(main(shown))
    shown.verdict(VERDICTS.get(result, "interrupted"), result == 0)
    sys.exit(result)
