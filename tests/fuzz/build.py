"""Identifies the build that this process has imported."""

from pathlib import Path
from typing import Final

from corosyncd.totem import ring

COMPILED: Final = ring.__file__.endswith(".so")
ROOT: Final = Path(ring.__file__).resolve().parents[2]
DESCRIPTION: Final = f"the {'compiled' if COMPILED else 'pure'} build in {ROOT}"
