"""A node whose installed files are replaced while it runs, as an upgrade does before the restart."""

import os
import shutil
import signal

from corosynclab import wait_until
from libcmap import Cmap, Map
from tests.support.engine_calls import LIBRARIES, answered

HELPERS = ("log", "ring id")


def install(source, folder):
    """Replace the contents of ``folder`` with the daemon's packages from ``source``."""
    shutil.rmtree(folder, ignore_errors=True)
    for package in (source / "corosyncd", source / "coroipc", *source.glob("lib*/")):
        shutil.copytree(package, folder / package.name)
    for library in source.glob("corosyncd__mypyc.*"):
        shutil.copy(library, folder)


def use_everything(lab):
    """Exercise the code paths that could import further modules, on node 1 of a two-node lab."""
    node = lab[1]
    with node.connect(Cmap, Map.STATS) as statistics:
        assert statistics.get("stats.knet.node2.link0.connected") == 1
    node.signal(signal.SIGUSR2)
    node.signal(signal.SIGHUP)
    wait_until(lambda: node.logged("was reloaded") or node.logged("Unable to reload"), "the result of the reload", node.log)
    for role in (*HELPERS, *LIBRARIES):
        before = node.pid_of(role)
        os.kill(before, signal.SIGKILL)
        wait_until(lambda role=role, before=before: node.pid_of(role) != before, f"a new {role}", node.log)
    for library, call in LIBRARIES.values():
        with node.connect(library) as connection:
            wait_until(lambda connection=connection, call=call: answered(connection, call), "an answer", node.log)
    assert lab[2].stop() == 0
    node.wait_members({1})
    assert node.stop() == 0, node.log()
