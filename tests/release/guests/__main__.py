"""Keep a cluster of guests up for experiments. Its folder has the consoles and the history, and is /lab in every guest.

With GUESTS=FOLDER in their environment, the tests use that cluster instead of booting one.
"""

import argparse
import contextlib
import sys
import time
from pathlib import Path

from devtools.hosts import rack
from devtools.lab.workers import interrupt_once
from tests.release.guests import image
from tests.release.guests.cluster import COMMAND_SECONDS, started
from tests.release.guests.layouts import LAYOUTS

SWITCHES = {"on": "turn a host on", "off": "cut a host's power", "cut": "isolate a host", "mend": "reconnect a host"}


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.release.guests", description=__doc__)
    parser.add_argument("folder", type=Path)
    commands = parser.add_subparsers(dest="command", required=True)
    up = commands.add_parser("up", help="boot a cluster in a new folder, and keep it until interrupted")
    up.add_argument("layout", choices=LAYOUTS)
    up.add_argument("--daemon", choices=("corosyncd", "corosync"), default="corosyncd")
    up.add_argument("--build", type=Path, metavar="FOLDER", help="a build compiled on Debian 12 (default: this checkout, pure)")
    up.add_argument("--minutes", type=float, default=120, help="stop after this time (default: 120)")
    run = commands.add_parser("run", help="run a bash script on a host")
    run.add_argument("host", choices=rack.HOSTS)
    run.add_argument("script")
    commands.add_parser("refresh", help="give the hosts this checkout's code, without restarting anything")
    for name, text in SWITCHES.items():
        commands.add_parser(name, help=text).add_argument("host", choices=rack.HOSTS)
    options = parser.parse_args()
    folder = options.folder.resolve()
    if options.command == "up":
        if folder.exists():
            parser.error(f"{folder} already exists")
        folder.mkdir(parents=True)
        interrupt_once()
        with contextlib.suppress(KeyboardInterrupt), started(options.layout, folder, options.daemon, options.build):
            print("The cluster is up.", flush=True)
            time.sleep(60 * options.minutes)
    elif not (folder / "shared").is_file():
        parser.error(f"no cluster is up in {folder}")
    elif options.command == "refresh":
        image.export_source(folder / "src")
    elif options.command == "run":
        status, output = rack.request(folder, "run", options.host, options.script, COMMAND_SECONDS)
        print(output.rstrip())
        return 255 if status is None else status
    else:
        rack.request(folder, options.command, options.host)
    return 0


if __name__ == "__main__":
    sys.exit(main())
