"""The service's client: ``client.py ADDRESS PORT REPLY_BYTES LOG``. It needs only the standard library.

Each request has its own connection and starts on schedule, whether or not earlier ones are still waiting.
"""

import asyncio
import sys
import time
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple, TextIO

INTERVAL: Final = 0.25
TIMEOUT: Final = 2.0
"""Seconds for the connection, the request and the whole reply."""
LIFETIME: Final = 600
"""Seconds after which the client exits, should nobody kill it."""


class Request(NamedTuple):
    """A line of the client's log."""

    due: float
    """The scheduled start, on the clock of the hosts' history."""
    answered: bool


def read_log(path: Path) -> list[Request]:
    """Return the finished requests."""
    lines = path.read_text().split("\n")[:-1]  # The last may be incomplete.
    return [Request(float(due), answered == "True") for due, answered in map(str.split, lines)]


async def _is_answered(address: str, port: int, reply_bytes: int) -> bool:
    try:
        async with asyncio.timeout(TIMEOUT):
            reader, writer = await asyncio.open_connection(address, port)
            with closing(writer):
                writer.write(b"%d\n" % reply_bytes)
                await reader.readexactly(reply_bytes)
    except (OSError, EOFError):
        return False
    return True


async def _run(address: str, port: int, reply_bytes: int, log: TextIO) -> None:
    async def request(due: float) -> None:
        log.write(f"{due} {await _is_answered(address, port, reply_bytes)}\n")

    first = int(time.clock_gettime(time.CLOCK_BOOTTIME)) + 1
    async with asyncio.TaskGroup() as requests:
        for number in range(int(LIFETIME / INTERVAL)):
            due = first + number * INTERVAL
            await asyncio.sleep(due - time.clock_gettime(time.CLOCK_BOOTTIME))
            requests.create_task(request(due))


def main() -> None:
    """Print "ready", and send requests."""
    address, port, reply_bytes, path = sys.argv[1:]
    with Path(path).open("w", buffering=1) as log:
        print("ready", flush=True)
        asyncio.run(_run(address, int(port), int(reply_bytes), log))


if __name__ == "__main__":
    main()
