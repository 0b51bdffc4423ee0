"""A libsam-supervised program that prints its state changes and takes commands on standard input.

``python -m tests.support.supervised_program INTERVAL_MS POLICY``. Output: ``instance NUMBER SUPERVISOR DATA``, ``started``,
``warned``, ``stopped``. Commands: ``hang``, ``store TEXT``, ``stop``, ``start``, ``fail``, ``exit STATUS``. A callback sends
heartbeats until ``hang``. Successive instances share the input.
"""

from __future__ import annotations

import os
import signal
import sys

from libsam import Policy, Sam


def say(*words: object) -> None:
    """Print a line with a single write, so that a signal handler's output cannot interleave with it."""
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def command() -> list[str]:
    """Return the next command. End of input is treated as ``exit 0``."""
    line = bytearray()
    while not line.endswith(b"\n"):
        byte = os.read(0, 1)  # Do not read ahead: later lines may be meant for the next instance.
        if not byte:
            return ["exit", "0"]
        line += byte
    return line.decode().split()


def main(interval_ms: str, policy: str) -> None:
    """Register with libsam and execute commands."""
    sam = Sam()
    sam.initialize(int(interval_ms), Policy(int(policy)))
    well = [True]
    number = sam.register()
    say("instance", number, os.getppid(), (sam.data_restore() or b"nothing").decode())
    signal.signal(signal.SIGTERM, lambda *_: say("warned"))
    sam.hc_callback_register(lambda: well[0])
    sam.start()
    say("started")
    while True:
        match command():
            case ["hang"]:
                well[0] = False
            case ["store", text]:
                sam.data_store(text.encode())
            case ["stop"]:
                sam.stop()
                say("stopped")
            case ["start"]:
                sam.start()
                say("started")
            case ["fail"]:
                sam.mark_failed()
            case ["exit", status]:
                sys.exit(int(status))
            case unknown:
                raise SystemExit(f"unknown command {unknown}")


if __name__ == "__main__":
    main(*sys.argv[1:])
