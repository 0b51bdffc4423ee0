"""The protocol of the first release, read from the git history, for tests of rolling upgrades."""

import subprocess
import sys
from functools import cache
from pathlib import Path
from types import ModuleType

COMMIT = "c1725da"
MODULES = ("wire", "log", "election", "peers", "submissions", "transfer", "core", "dictionary_state")
"""In import order. The states and errors are today's, so that both versions report with the same classes."""


@cache
def previous():
    """Return that version's ``Core`` and ``DictionaryState``."""
    for name in MODULES:
        path = f"{COMMIT}:libcpg/replication/{name}.py"
        source = subprocess.check_output(["git", "show", path], cwd=Path(__file__).parent, text=True)
        source = source.replace("from libcpg.replication import wire", "import previous_wire as wire")
        for other in MODULES:
            source = source.replace(f"from libcpg.replication.{other} ", f"from previous_{other} ")
        module = sys.modules[f"previous_{name}"] = ModuleType(f"previous_{name}")
        exec(compile(source, path, "exec"), vars(module))
    return sys.modules["previous_core"].Core, sys.modules["previous_dictionary_state"].DictionaryState
