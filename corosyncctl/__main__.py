"""``corosyncctl``: inspects and operates a cluster that runs corosyncd or Corosync."""

from __future__ import annotations

import argparse
import os
import sys
from contextlib import nullcontext
from typing import Final

from coroipc.errors import AccessDenied, CorosyncError, LibraryError, SecurityError, TryAgain
from corosyncctl.commands.arguments import MULTI_STEP, common_options, parse
from corosyncctl.hangup import outliving_terminal
from corosyncctl.startup import command_line
from corosyncctl.tool import FAILURE, UNREACHABLE, Failed, polling, printable_lines
from corosyncd.extras import needs

BUSY_SECONDS: Final = 10.0
"""How long a command is retried while the daemon replies with TRY_AGAIN."""
RETRY_SECONDS: Final = 0.2


def main(arguments: list[str] | None = None) -> int:
    """Run one command and return its exit status, which is 3 if the daemon is unreachable or denies access."""
    chosen, words = common_options().parse_known_args(command_line(arguments))
    if chosen.instance is not None:
        os.environ["COROSYNC_INSTANCE"] = chosen.instance
    if not words or (words[0].startswith("-") and words[0] not in ("-h", "--help")):
        words.insert(0, "status")
    if arguments is None and set(words) <= {"status", "--json"} and sys.version_info >= (3, 15):
        sys.set_lazy_imports("all")  # Other commands can run for so long that an upgrade replaces the modules meanwhile.
    with needs("ctl"):
        options = parse(words)
    with outliving_terminal() if words[0] in MULTI_STEP else nullcontext():
        return _run(options)


def _run(options: argparse.Namespace) -> int:
    for _ in polling(BUSY_SECONDS, RETRY_SECONDS):
        try:
            with needs("ctl"):
                status: int = options.run(options)
            return status
        except TryAgain as error:  # The daemon is synchronising a new membership, so the command had no effect.
            busy = error
        except CorosyncError as error:
            print(f"corosyncctl: {explain(error)}", file=sys.stderr)
            return UNREACHABLE if isinstance(error, (LibraryError, SecurityError, AccessDenied)) else FAILURE
        except Failed as error:
            print(f"corosyncctl: {printable_lines(str(error))}", file=sys.stderr)
            return error.status
        except OSError as error:  # For example, a file argument is missing or not writable.
            print(f"corosyncctl: {error.filename or 'the system'}: {error.strerror}", file=sys.stderr)
            return FAILURE
    print(f"corosyncctl: {busy}", file=sys.stderr)
    return UNREACHABLE


def explain(error: CorosyncError) -> str:
    """Describe an error for an administrator, with the remedy."""
    if isinstance(error, AccessDenied):
        return "permission denied; run as root, or add the user to the group corosync-monitor (read-only) or to uidgid"
    if not isinstance(error, LibraryError):
        return str(error)
    instance = os.environ.get("COROSYNC_INSTANCE")
    daemon = f"no daemon for instance {instance}" if instance else "no cluster daemon"
    return f"{daemon} is responding on this host; corosyncctl explain shows why, and how to start it"


if __name__ == "__main__":
    sys.exit(main())
