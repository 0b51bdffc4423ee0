"""The shipped code, the benchmarks and the demo do not import the tests, and the tests share only through tests/support."""

from __future__ import annotations

import re
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[3]
IMPORT = re.compile(rb"^\s*(?:from|import) tests\b", re.MULTILINE)
FROM_TEST_FILE = re.compile(rb"^\s*(?:from|import) tests[\w.]*(?:\.| import )test_\w+\b(?! import \*)", re.MULTILINE)
"""A star import repeats a file's tests with other fixtures, and is allowed."""
FROM_FOLDER = re.compile(r"^\s*(?:from|import) tests(?:\.| import )([\w.]+)", re.MULTILINE)


def test_nothing_outside_the_tests_imports_them() -> None:
    files = [path for path in CHECKOUT.glob("[!.]*/**/*.py") if path.relative_to(CHECKOUT).parts[0] not in ("tests", "build")]
    assert len(files) > 100
    assert [str(path) for path in files if IMPORT.search(path.read_bytes())] == []


def test_shared_helpers_are_not_in_test_files() -> None:
    assert [str(path) for path in CHECKOUT.glob("tests/**/*.py") if FROM_TEST_FILE.search(path.read_bytes())] == []


def test_a_folder_of_tests_imports_no_sibling_except_support() -> None:
    tests = CHECKOUT / "tests"
    imports = [
        (path.relative_to(tests), name) for path in tests.glob("*/**/*.py") for name in FROM_FOLDER.findall(path.read_text())
    ]
    assert len(imports) > 100
    assert [(path, name) for path, name in imports if not name.startswith((path.parts[0], "support"))] == []


def test_the_data_folder_has_no_code() -> None:
    assert list(CHECKOUT.glob("tests/data/**/*.py")) == []
