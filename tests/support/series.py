"""Applies the ``extensive`` marker, which excludes test cases from ``make test``."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest


def series(cases: Iterable[Any], first: int = 1) -> list[Any]:
    """Return test parameters with all but the ``first`` cases marked extensive; the first few catch nearly every bug."""
    return [case if place < first else pytest.param(case, marks=pytest.mark.extensive) for place, case in enumerate(cases)]
