"""Compares two runs of a failing seed, to tell the user if the seed does not determine the failure."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Sequence
from itertools import zip_longest
from typing import Final

_ADDRESS: Final = r"0x[0-9a-f.]+|(?<=cancel scope )[0-9a-f]+|(?<=id=')\d+|(?<=\.\.\.)\w+(?=>)"
"""An object's address, as ``repr``, anyio and ``Mock`` show it, and as pytest abbreviates it."""


def divergence(seed: int, first: Sequence[str], second: Sequence[str]) -> str | None:
    """Describe the first difference between two histories, if there is one. Addresses and temporary paths do not count."""
    incidental = re.compile(rf"{_ADDRESS}|{re.escape(tempfile.gettempdir())}/\S*")
    for one, other in zip_longest(first, second, fillvalue="(nothing)"):
        if incidental.sub("", one) != incidental.sub("", other):
            return (
                f"seed {seed} does not replay: a second run differed from the first.\n"
                f"  first:  {one.strip()}\n  second: {other.strip()}\n"
                "The test depends on something that the seed does not control, such as a global variable, a file, "
                "or the order of a set of objects."
            )
    return None
