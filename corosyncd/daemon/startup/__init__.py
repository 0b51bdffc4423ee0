"""Startup: from the command line to a running node."""

import sys

from coroipc.cpu import REFUSAL

if REFUSAL is not None:  # Checked here, because this package's modules fail to import on some CPUs.
    sys.exit(f"corosyncd: {REFUSAL}")
