"""The protocol of the first release, for tests of rolling upgrades.

The archive is ``git archive c1725da:libcpg/replication`` of these modules, so that the tests need no git history.
"""

import sys
import tarfile
from functools import cache
from pathlib import Path
from types import ModuleType

ARCHIVE = Path(__file__).parents[1] / "data/replication-0.1.0.tar.gz"
MODULES = ("wire", "log", "election", "peers", "submissions", "transfer", "core", "dictionary_state")
"""In import order. The states and errors are today's, so that both versions report with the same classes."""


@cache
def previous():
    """Return that version's ``Core`` and ``DictionaryState``."""
    for name in MODULES:
        path = f"{ARCHIVE}/{name}.py"
        with tarfile.open(ARCHIVE) as archive:
            source = archive.extractfile(f"{name}.py").read().decode()
        source = source.replace("from libcpg.replication import wire", "import previous_wire as wire")
        for other in MODULES:
            source = source.replace(f"from libcpg.replication.{other} ", f"from previous_{other} ")
        module = sys.modules[f"previous_{name}"] = ModuleType(f"previous_{name}")
        exec(compile(source, path, "exec"), vars(module))
    return sys.modules["previous_core"].Core, sys.modules["previous_dictionary_state"].DictionaryState
