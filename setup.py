"""Compiles the hot modules with mypyc if COROSYNCD_COMPILE=1; otherwise the package is pure Python.

Every module behaves the same when interpreted. See docs/start/install.md for installing the compiled build.
"""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from typing import Any

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

# The modules that run for every packet, token, join or message, according to profiles of busy nodes and large rings.
# engines/engine.py is omitted: plug-in engines subclass Engine, and an interpreted class cannot inherit from a compiled one.
HOT = {
    # Token handling, membership, message ordering and packing.
    "corosyncd": "backoff ping_loss wire_layout",
    "corosyncd/totem": "config diagnostics effects ring sequence statistics wire",
    "corosyncd/totem/srp": "commit gather mcast membership operational ordering recovery state timers token",
    "corosyncd/totem/messages": "assembly delivery packing runs sort_queue",
    "corosyncd/totem/traffic": "congestion control loss pacing resting spacing suspension",
    "corosyncd/totem/protections": "early_gather join_flood list_mismatch merge_wait minority node_list protections view",
    "corosyncd/totem/protections/quarantine": "admission distrust",
    "corosyncd/totem/protections/quarantine/detectors": "joins loss pairs stall",
    # Packet handling, encryption and sockets.
    "corosyncd/knet": "compression crypto defragmenter downtime host keyring knet link loss_meter loss_rate loss_watch "
    "monitor packets path_mtu quality spacer survey",
    "corosyncd/transport": "datagrams knet udp udpu",
    # The executive and the engine links.
    "corosyncd/executive": "config_map_owner control_messages driver engine_state executive flow_control router state "
    "supervision sync sync_wire",
    "corosyncd/link": "codec frame_writer frames link loop",
    "corosyncd/engines": "admission calls host liveness timers wire",
    # The CPG engine.
    "corosyncd/engines/cpg": "batches connection engine processes wire",
    # The configuration map with its change tracking, and shared-memory IPC.
    "corosyncd/engines/cmap": "connection engine notifier tracking",
    "corosyncd/icmap": "config_map rules trackers",
    "coroipc": "layouts ringbuffer semaphores",
    "coroipc/server": "client_ring connection event_queue linger queued_events",
    # The event loops of the node's processes.
    "corosyncd/daemon/children": "engine_links link_polling",
    "corosyncd/daemon/engine_process": "engine_host ipc_clients",
    "corosyncd/daemon/runtime": "node",
    # The replication library's protocol and dictionary. Modules with a class that interpreted code extends are omitted, unless
    # that class allows it: compiled callers would skip the overrides. So are results.py and the leases, whose large
    # integers would be rounded to floats, and values.py, whose annotations applications read.
    "libcpg/replication": "core",
    "libcpg/replication/protocol": "consensus digests divergence echo election journal log peers read_index submissions "
    "transfer wire",
    "libcpg/replication/state": "commands dictionary lock_table sorted_items",
}


class ParallelBuild(build_ext):
    """Compiles an extension's C files in parallel; setuptools compiles them sequentially."""

    def build_extension(self, ext: Extension) -> None:
        compile_some = self.compiler.compile

        def compile_all(sources: list[str], **options: Any) -> list[str]:
            with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
                return list(chain.from_iterable(pool.map(lambda source: compile_some([source], **options), sources)))

        self.compiler.compile = compile_all
        super().build_extension(ext)


compiles = os.environ.get("COROSYNCD_COMPILE") == "1"
extensions = []
# egg_info and dist_info need only requirements and metadata, so skip compiling for them.
if compiles and not {"egg_info", "dist_info"} & set(sys.argv):
    from mypyc.build import mypycify

    files = [f"{folder}/{name}.py" for folder, names in HOT.items() for name in names.split()]
    # Ignore missing imports, because a build may lack some libraries; `make types` does the full type check. Generate one C file
    # per module, because compiling a single large file takes gigabytes of memory.
    options = ["--config-file=", "--ignore-missing-imports"]
    extensions = mypycify([*options, *files], opt_level="1", debug_level="0", group_name="corosyncd", multi_file=True)
    for extension in extensions:
        # Use direct calls: in a process that has just woken up, each jump through the PLT is a cache miss.
        extension.extra_compile_args = [*extension.extra_compile_args, "-fvisibility=hidden", "-fno-plt"]

setup(ext_modules=extensions, cmdclass={"build_ext": ParallelBuild}, setup_requires=["mypy>=2.4,<3"] if compiles else [])
