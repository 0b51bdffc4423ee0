"""The daemon's entry point: it holds signals back and then loads the rest, which takes a third of a second or more."""

from __future__ import annotations

import gc
import os
import signal
import sys

from corosyncd import version_text


def main(arguments: list[str] | None = None) -> int:
    """Run the daemon; returns its exit status.

    A reload that is asked for while it starts is done once it runs; until there is something to clean up, signals that stop it
    end it at once.
    """
    words = sys.argv[1:] if arguments is None else arguments
    if words == ["-v"]:  # pcs and crmsh ask often, and nothing has to be loaded for the answer.
        sys.stdout.write(version_text())
        return 0
    if "--announce-exit" in words:
        return _announce_exit(words)
    from corosyncd.daemon.system import process
    from corosyncd.extras import needs
    from corosyncd.log.preload import preload_structlog

    signal.pthread_sigmask(signal.SIG_BLOCK, set(process.SIGNALS) - set(process.STOP_SIGNALS))
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    # Modules are no garbage, and the collector would take a tenth of the start. Later the node and the engines see to it.
    gc.disable()
    with needs("daemon"):
        preload_structlog()
        from corosyncd.daemon.startup import command

    return command.run(words)


def _announce_exit(words: list[str]) -> int:
    """Load as little as possible, because the failover waits for this."""
    from corosyncd.daemon.announce_exit import DEFAULT_PID_FILE, announce_exit, configured_pid_file

    if len(words) == 1 and os.path.exists(DEFAULT_PID_FILE):
        return announce_exit(DEFAULT_PID_FILE)
    from corosyncd.daemon.startup.options import parse

    options = parse(words)
    return announce_exit(str(options.lock_file or configured_pid_file(options.file)))
