"""The marker ``extensive``: ``make test`` leaves such tests out, ``make check`` runs everything."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest


def series(cases: Iterable[Any], first: int = 1) -> list[Any]:
    """Parameters of a test, of which all but the ``first`` are extensive: the first ones find nearly everything."""
    return [case if place < first else pytest.param(case, marks=pytest.mark.extensive) for place, case in enumerate(cases)]
