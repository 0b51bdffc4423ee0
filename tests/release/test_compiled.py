"""The compiled build behaves like the pure one, also in the tests that CI runs only on the latter."""

import pytest

from tests.release.cache import shell


@pytest.mark.alone
def test_traces_are_identical_and_the_quick_tests_and_the_fuzzer_pass():
    shell("""
        make build/compiled
        .ci/compiled .venv build/compiled 20
        make test BUILD=build/compiled HYPOTHESIS=corosyncd
        make campaign BUILD=build/compiled TESTS=tests/campaigns/test_fuzzing.py
    """)
