"""Clusters of real daemons on one machine, for tests and experiments. ``python -m corosynclab`` runs three nodes.

::

    with Lab(3) as lab:
        lab.start()
        with lab[1].connect(libcpg.Cpg) as cpg: ...
        lab[2].kill()
        lab.cut(3)
        lab.heal()

See docs/howto/testing.md for a guide.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Final

from corosyncd.extras import advises

if TYPE_CHECKING:
    from corosynclab.lab import Lab
    from corosynclab.node import Node
    from corosynclab.waiting import DEADLINE, LabError, wait_until

__all__ = ["DEADLINE", "Lab", "LabError", "Node", "wait_until"]
_MODULES: Final = {"DEADLINE": "waiting", "Lab": "lab", "LabError": "waiting", "Node": "node", "wait_until": "waiting"}


def __getattr__(name: str) -> object:
    """Import on first use, because pytest loads this package for its plugin even in projects that do not use it."""
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    with advises("daemon"):
        return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)
