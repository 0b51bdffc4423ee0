"""The shipped code, the benchmarks and the demo do not import the tests."""

from __future__ import annotations

import re
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[3]
IMPORT = re.compile(rb"^\s*(?:from|import) tests\b", re.MULTILINE)


def test_nothing_outside_the_tests_imports_them() -> None:
    files = [path for path in CHECKOUT.glob("[!.]*/**/*.py") if path.relative_to(CHECKOUT).parts[0] not in ("tests", "build")]
    assert len(files) > 100
    assert [str(path) for path in files if IMPORT.search(path.read_bytes())] == []
