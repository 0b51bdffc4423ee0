"""The coverage-guided fuzzer: ``python -m tests.support.fuzz.guided TARGET INPUTS SEED SCRATCH RESULTS``. Needs atheris.

The directory SCRATCH receives the corpus, and RESULTS any failing input. The exit status is 0 if no claim was violated.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

import atheris

from tests.support.fuzz.target import LARGEST_INPUT

SEEDS_EACH = 300
"""Number of valid inputs sampled for the initial corpus."""
HANG_SECONDS = 60
"""An input that takes longer than this is reported as a hang."""
INSTRUMENTED = ("corosyncd", "coroipc", "libcpg", "libquorum", "libcmap", "libvotequorum", "libcfg", "libsam")


def main() -> None:
    """Run the fuzzer. Never returns, because libFuzzer exits the process."""
    name, runs, seed, folder, results = sys.argv[1:]
    with atheris.instrument_imports(include=list(INSTRUMENTED)):
        from tests.support.fuzz.run import run_one
        from tests.support.fuzz.targets import TARGETS
    # This process exits without cleaning up; the parent removes the folder.
    tempfile.tempdir = folder
    target = TARGETS[name]()
    corpus = Path(folder, "corpus")
    corpus.mkdir(parents=True, exist_ok=True)
    for number, data in enumerate(target.seeds[:: max(1, len(target.seeds) // SEEDS_EACH)]):
        (corpus / f"seed-{number}").write_bytes(data)
    limits = (f"-runs={runs}", f"-seed={seed}", f"-max_len={LARGEST_INPUT}", f"-timeout={HANG_SECONDS}")
    output = (f"-artifact_prefix={results}/", "-verbosity=1")
    atheris.Setup([sys.argv[0], *limits, *output, str(corpus)], lambda data: run_one(target, data) and None)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
