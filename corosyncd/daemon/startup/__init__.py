"""Startup: from the command line to a running node."""

import sys

from coroipc.cpu import REFUSAL

if REFUSAL is not None:  # Here, because the modules of this package cannot even be imported on every CPU.
    sys.exit(f"corosyncd: {REFUSAL}")
