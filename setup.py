"""Which modules mypyc compiles to C where COROSYNCD_COMPILE=1 asks for it; without it, the package is pure Python.

Every module runs interpreted as well and does the same then. docs/start/install.md says how to install the compiled build.
"""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from typing import Any

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

# What runs for each packet, token and message, found with a profile of busy nodes. What runs at changes of membership is left
# out, since compiling it takes minutes and brings nothing, and so is engines/engine.py: loaded engines derive from its class
# Engine, and an interpreted class cannot derive from a compiled one.
HOT = {
    # Receive the token and frames, put messages in order, pack the next ones.
    "corosyncd": "wire_layout",
    "corosyncd/totem": "assembly config congestion delivery early_gather effects loss operational ordering pacing packing "
    "ring runs sequence stall state statistics timers wire",
    # Packets, encryption, sockets.
    "corosyncd/knet": "assembly compression crypto host keyring knet link packets quality survey",
    "corosyncd/transport": "datagrams knet udp udpu",
    # Between the executive and its engines.
    "corosyncd/executive": "config_map_owner control_messages driver engine_state executive flow_control router state "
    "supervision sync",
    "corosyncd/link": "codec frame_writer frames link loop",
    "corosyncd/engines": "admission calls host liveness timers wire",
    # The engine that carries programs' messages, and the shared memory through which they come and go.
    "corosyncd/engines/cpg": "batches connection engine processes wire",
    # The map: reading it, changing it, telling who tracks it.
    "corosyncd/engines/cmap": "connection engine notifier tracking",
    "corosyncd/icmap": "config_map rules trackers",
    "coroipc": "layouts ringbuffer semaphores",
    "coroipc/server": "client_ring connection event_queue",
    # What drives all of it in a node's processes.
    "corosyncd/daemon/children": "engine_links link_polling",
    "corosyncd/daemon/engine_process": "engine_host ipc_clients",
    "corosyncd/daemon/runtime": "node",
}


class ParallelBuild(build_ext):
    """Compiles the C files of an extension side by side; setuptools takes one after the other."""

    def build_extension(self, ext: Extension) -> None:
        compile_some = self.compiler.compile

        def compile_all(sources: list[str], **options: Any) -> list[str]:
            with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
                return list(chain.from_iterable(pool.map(lambda source: compile_some([source], **options), sources)))

        self.compiler.compile = compile_all
        super().build_extension(ext)


compiles = os.environ.get("COROSYNCD_COMPILE") == "1"
extensions = []
if compiles and not {"egg_info", "dist_info"} & set(sys.argv):  # These ask only for requirements and metadata.
    from mypyc.build import mypycify

    files = [f"{folder}/{name}.py" for folder, names in HOT.items() for name in names.split()]
    # `make types` checks the types, with the libraries that a build may lack. One C file a module: a single one takes gigabytes.
    options = ["--config-file=", "--ignore-missing-imports"]
    extensions = mypycify([*options, *files], opt_level="1", debug_level="0", group_name="corosyncd", multi_file=True)
    for extension in extensions:
        # Direct calls: a process that has just woken up misses the cache at each jump through a table of the linker.
        extension.extra_compile_args = [*extension.extra_compile_args, "-fvisibility=hidden", "-fno-plt"]

setup(ext_modules=extensions, cmdclass={"build_ext": ParallelBuild}, setup_requires=["mypy>=2.4,<3"] if compiles else [])
