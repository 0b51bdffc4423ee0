"""Divides a test's cases among ``make test``, CI and ``make exhaustive``."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest
from hypothesis import settings


def series(cases: Iterable[Any], first: int = 1, *, in_ci: int | None = None) -> list[Any]:
    """Return test parameters of which ``make test`` runs the ``first``, and CI the first ``in_ci`` (default: all).

    The first few cases catch nearly every bug.
    """

    def marked(place: int, case: Any) -> Any:
        if in_ci is not None and place >= in_ci:
            return pytest.param(case, marks=[pytest.mark.extensive, pytest.mark.exhaustive])
        return case if place < first else pytest.param(case, marks=pytest.mark.extensive)

    return [marked(place, case) for place, case in enumerate(cases)]


def examples(full: int) -> int:
    """Return a ``max_examples`` that shrinks with the Hypothesis profile, as the default of 100 does."""
    return full * settings().max_examples // 100
