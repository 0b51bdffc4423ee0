"""The library of 2.0.0, the oldest release that today's replicas run beside.

The archive is ``git archive 74a79465:libcpg/replication``, so that the tests need no git history.
"""

import sys
import tarfile
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec
from pathlib import Path

ARCHIVE = Path(__file__).parents[2] / "data/replication-2.0.0.tar.gz"
PACKAGE = "libcpg.replication_2_0_0"
SHARED = ("status", "errors", "host")
"""These modules are today's, so that both versions report with the same classes, and run on the same simulated host."""


class Importer:
    def __init__(self):
        with tarfile.open(ARCHIVE) as archive:
            self._sources = {name: archive.extractfile(name).read().decode() for name in archive.getnames()}

    def find_spec(self, name, path, target=None):
        return ModuleSpec(name, self, is_package=name == PACKAGE) if f"{name}.".startswith(f"{PACKAGE}.") else None

    def create_module(self, spec):
        return None

    def exec_module(self, module):
        file = f"{module.__name__[len(PACKAGE) + 1 :] or '__init__'}.py"
        source = self._sources[file].replace("from libcpg.replication", f"from {PACKAGE}")
        exec(compile(source, f"{ARCHIVE}/{file}", "exec"), vars(module))


@cache
def previous():
    """Return the package."""
    sys.meta_path.insert(0, Importer())
    sys.modules.update({f"{PACKAGE}.{name}": import_module(f"libcpg.replication.{name}") for name in SHARED})
    return import_module(PACKAGE)
