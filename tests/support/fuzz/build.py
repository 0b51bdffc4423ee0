"""Identifies the build that this process has imported."""

from typing import Final

from corosyncd.totem import ring

COMPILED: Final = ring.__file__.endswith(".so")
