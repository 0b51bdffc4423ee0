"""A process that resolves names until it is killed, printing a name's number and address after each success.

Arguments: the parent's pid, ``totem.ip_version``, and the names.
"""

from __future__ import annotations

import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import Final

from corosyncd.config.resolver import MAXIMUM_THREADS, RETRY_SECONDS, lookup
from corosyncd.daemon.system import process

MODULE: Final = "corosyncd.daemon.children.name_lookup"
STUCK_SECONDS: Final = 300.0
"""A lookup cannot be cancelled, so after this many seconds without a result the process exits and is restarted."""


def main(parent: int, ip_version: str, names: list[str]) -> None:
    """Resolve the names forever. Results are repeated, because the daemon may have rejected an earlier one."""
    process.ignore_stop_signals()
    process.die_with_parent(parent)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.setitimer(signal.ITIMER_REAL, STUCK_SECONDS)
    with ThreadPoolExecutor(MAXIMUM_THREADS) as pool:
        while True:
            numbers = {pool.submit(lookup, name, ip_version): number for number, name in enumerate(names)}
            for answer in as_completed(numbers):
                signal.setitimer(signal.ITIMER_REAL, STUCK_SECONDS)
                if address := answer.result():
                    print(numbers[answer], address, flush=True)
            time.sleep(RETRY_SECONDS)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2], sys.argv[3:])
