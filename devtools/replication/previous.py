"""The libraries of earlier releases: the oldest that today's replicas run beside, and 2.0.0, whose files they still open.

Each archive is ``git archive COMMIT:libcpg/replication``, so that the tests need no git history.
"""

import sys
import tarfile
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec
from pathlib import Path

from corosyncd import OLDEST_RELEASE

DATA = Path(__file__).parents[2] / "tests/data"
ARCHIVE = DATA / f"replication-{OLDEST_RELEASE}.tar.gz"
SHARED = ("status", "errors", "host")
"""These modules are today's, so that both versions report with the same classes, and run on the same simulated host."""


class Importer:
    def __init__(self, release):
        self.package = f"libcpg.replication_{release.replace('.', '_')}"
        self._archive = DATA / f"replication-{release}.tar.gz"
        with tarfile.open(self._archive) as archive:
            self._sources = {file.name: archive.extractfile(file).read().decode() for file in archive if file.isfile()}

    def _file_of(self, name):
        path = name.split(".")[2:]
        initializer = "/".join([*path, "__init__.py"])
        return initializer if initializer in self._sources else "/".join(path) + ".py"

    def find_spec(self, name, path, target=None):
        if not f"{name}.".startswith(f"{self.package}."):
            return None
        return ModuleSpec(name, self, is_package=self._file_of(name).endswith("__init__.py"))

    def create_module(self, spec):
        return None

    def exec_module(self, module):
        file = self._file_of(module.__name__)
        source = self._sources[file].replace("from libcpg.replication", f"from {self.package}")
        exec(compile(source, f"{self._archive}/{file}", "exec"), vars(module))


def previous(release=OLDEST_RELEASE):
    """Return a release's package."""
    return _load(release)


@cache
def _load(release):
    importer = Importer(release)
    sys.meta_path.insert(0, importer)
    sys.modules.update({f"{importer.package}.{name}": import_module(f"libcpg.replication.{name}") for name in SHARED})
    return import_module(importer.package)
