"""Costs at a usual size and at a large one, beside etcd and Corosync: ``python -m bench.sizes``.

It takes about four minutes, and needs Debian's etcd-server and nghttp2-client beside the requirements of ``make interop``.
"""

from __future__ import annotations

import argparse
import logging
from pathlib import Path
from tempfile import TemporaryDirectory

from bench import command_line
from bench.programs import require_programs
from bench.sizes import dictionary, listings
from corosynclab.node import PACKAGES

PARTS = {"dictionary": dictionary.measure, "listings": listings.measure}


def main() -> None:
    """Print a table for each part."""
    parser = argparse.ArgumentParser(prog="bench.sizes", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    parser.add_argument("--only", choices=PARTS, help="run one part")
    options = parser.parse_args()
    command_line.require_lab()
    require_programs(etcd="etcd-server", h2load="nghttp2-client")
    logging.disable()  # A replica warns when another is killed.
    for name in [options.only] if options.only else PARTS:
        with TemporaryDirectory() as folder:
            PARTS[name](options.compiled or PACKAGES, Path(folder), options.repeats)


if __name__ == "__main__":
    command_line.run_main("bench.sizes", main)
