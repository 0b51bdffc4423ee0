"""The daemon's command: options, the configuration, the background, and an exit status that says what failed."""

from __future__ import annotations

import sys

from corosyncd import version_text
from corosyncd.config import helper
from corosyncd.daemon.announce_exit import announce_exit, configured_pid_file
from corosyncd.daemon.startup import options as command_line
from corosyncd.daemon.startup.background import become_daemon
from corosyncd.daemon.startup.boot import Boot
from corosyncd.daemon.startup.start_steps import START_FAILURES, start_failed


def run(arguments: list[str]) -> int:
    """Do what the command line asks for; returns the exit status."""
    options = command_line.parse(arguments)
    if options.version:
        sys.stdout.write(version_text())
        return 0
    if options.announce_exit:  # Abbreviated; ``main`` handles the full spelling.
        return announce_exit(str(options.lock_file or configured_pid_file(options.file)))
    outcome = helper.run(options.file, options.strict)
    for warning in outcome.warnings:
        print(f"{warning} (warning)", file=sys.stderr)
    if outcome.errors:
        for problem in outcome.errors:
            print(problem, file=sys.stderr)
        return outcome.exit_status
    if options.test:
        from corosyncd.daemon.startup.preflight import Preflight  # it loads engines, which a node's executive never does

        refusals = Preflight(outcome, options.lock_file).refusals()
        for message, _status in refusals:
            print(f"corosyncd: {message}", file=sys.stderr)
        if refusals:
            return refusals[0][1]
        print("Corosync Cluster Engine exiting normally: the configuration is valid", file=sys.stderr)
        return 0
    caller = None if options.foreground else become_daemon()
    try:
        return Boot(outcome, options.file, options.strict, options.lock_file).run(caller)
    except START_FAILURES as error:
        message, status = start_failed(error)
        if caller is None:
            print(f"corosyncd: {message}", file=sys.stderr)
        else:
            caller.tell(status, f"corosyncd: {message}")
        return status
