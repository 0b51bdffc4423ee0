"""docs/reference/limits.md lists every limit, with the value of its constant."""

from __future__ import annotations

import ast
import importlib
import re
from collections.abc import Iterator
from operator import attrgetter
from pathlib import Path

import pytest

pytestmark = pytest.mark.extensive

CHECKOUT = Path(__file__).parents[3]
UNITS = {"": 1, "times the above": 1, "KiB": 1 << 10, "MiB": 1 << 20, "s": 1, "ms": 0.001}
LISTED = ("coroipc/server", "corosyncd/engines", "corosyncd/icmap")
"""Folders whose limits programs can reach."""
LIMIT = re.compile(r"MAXIMUM_\w+|\w+_(LIMIT|OF_ONE_CLIENT|OF_ONE_USER)")


def rows() -> list[tuple[str, str]]:
    """(constant, limit) as the page has them."""
    lines = (CHECKOUT / "docs/reference/limits.md").read_text().partition("\n## ")[0].splitlines()
    cells = [[cell.strip() for cell in line.strip("|").split("|")] for line in lines if line.startswith("|")]
    return [(row[3].strip("`"), row[1]) for row in cells[2:]]


def limits_in_code() -> Iterator[str]:
    for folder in LISTED:
        for path in (CHECKOUT / folder).rglob("*.py"):
            module = ".".join(path.relative_to(CHECKOUT).with_suffix("").parts)
            for node in ast.parse(path.read_text()).body:
                targets = (
                    node.targets if isinstance(node, ast.Assign) else [node.target] if isinstance(node, ast.AnnAssign) else []
                )
                for target in targets:
                    if isinstance(target, ast.Name) and LIMIT.fullmatch(target.id):
                        yield f"{module}:{target.id}"


@pytest.mark.parametrize(("constant", "limit"), rows())
def test_a_limit_on_the_page_is_the_one_in_force(constant: str, limit: str) -> None:
    module, name = constant.split(":")
    number, _, unit = limit.partition(" ")
    assert attrgetter(name)(importlib.import_module(module)) == int(number) * UNITS[unit]


def test_every_limit_that_programs_can_reach_is_on_the_page() -> None:
    assert set(limits_in_code()) <= {constant for constant, _limit in rows()}
