"""The shipped code, the benchmarks and the demo do not import the tests, and test files do not import each other."""

from __future__ import annotations

import re
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[3]
IMPORT = re.compile(rb"^\s*(?:from|import) tests\b", re.MULTILINE)
FROM_TEST_FILE = re.compile(rb"^\s*(?:from|import) tests[\w.]*(?:\.| import )test_\w+\b(?! import \*)", re.MULTILINE)
"""A star import repeats a file's tests with other fixtures, and is allowed."""


def test_nothing_outside_the_tests_imports_them() -> None:
    files = [path for path in CHECKOUT.glob("[!.]*/**/*.py") if path.relative_to(CHECKOUT).parts[0] not in ("tests", "build")]
    assert len(files) > 100
    assert [str(path) for path in files if IMPORT.search(path.read_bytes())] == []


def test_shared_helpers_are_not_in_test_files() -> None:
    assert [str(path) for path in CHECKOUT.glob("tests/**/*.py") if FROM_TEST_FILE.search(path.read_bytes())] == []
