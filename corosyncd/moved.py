"""Keeps the former paths of moved modules working, for ``import``, ``python -m`` and installed console scripts.

The finder comes last on ``sys.meta_path``, so Python consults it only for a module that it has not found.
"""

from __future__ import annotations

import sys
import warnings
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType

_MOVES = (
    # Each entry is the former package, the current package and the names of the moved modules.
    ("corosyncctl", "corosyncctl.cluster", "flight_record in_force node_list snapshot"),
    (
        "corosyncctl",
        "corosyncctl.commands",
        "administration config convert dry_run groups install key map new_cluster quorum status",
    ),
    ("corosyncctl.change", "corosyncctl.commands", "agent"),
    ("corosyncctl.cluster", "corosyncctl.change", "key_files"),
    ("corosyncctl", "corosyncctl.compat", "blackbox cfgtool cmapctl cpgtool keygen quorumtool"),
    ("corosyncctl", "corosyncctl.diagnose.checks", "facts"),
    ("corosyncctl.diagnose", "corosyncctl.diagnose.analysis", "diagnosis local logged ring vote_advice wording"),
    ("corosyncctl.diagnose", "corosyncctl.diagnose.checks", "facts installation result scheduling"),
    (
        "corosyncctl.diagnose",
        "corosyncctl.diagnose.collect",
        "daemon_process files hardening network observe remote restart_policy",
    ),
    ("corosyncctl.diagnose", "corosyncctl.diagnose.history", "explanation incident records"),
    ("corosyncctl.diagnose", "corosyncctl.diagnose.model", "findings remedy"),
    (
        "corosyncd.daemon",
        "corosyncd.daemon.children",
        "engine_links engine_specs fork_server helper_process link_polling persistent_counter",
    ),
    ("corosyncd.daemon", "corosyncd.daemon.engine_process", "engine_host ipc_clients machine"),
    (
        "corosyncd.daemon",
        "corosyncd.daemon.runtime",
        "network_monitor node reload statistics_keys transports",
    ),
    ("corosyncd.daemon", "corosyncd.daemon.startup", "background boot command options preflight start_steps"),
    ("corosyncd.daemon", "corosyncd.daemon.system", "engine_options event_loop notify pid_lock priority process start_error"),
    ("corosyncd.daemon", "corosyncd.executive", "key_change"),
    ("corosyncd.daemon", "corosyncd.log", "log_relay"),
    ("corosyncd.keyspace", "corosyncd.icmap", "changes values"),
    ("corosyncd.totem", "corosyncd.totem.messages", "assembly delivery packing runs"),
    ("corosyncd.totem", "corosyncd.totem.srp", "commit gather mcast membership operational ordering pause recovery state timers"),
    ("corosyncd.totem", "corosyncd.totem.traffic", "congestion loss pacing"),
    ("corosyncd.totem", "corosyncd.totem.guards", "early_gather list_mismatch node_list quarantine"),
    ("corosyncsim", "corosyncsim.checkers", "overlap"),
    ("corosyncsim", "corosyncsim.injection", "defects injector link_defects link_faults mutations node_lists"),
    ("corosyncsim", "corosyncsim.model", "bare knet load node odd_nodes recorder ring_user socket_buffer"),
    ("corosyncsim", "corosyncsim.plan", "faults"),
    ("corosyncsim", "corosyncsim.record", "group_views groups history payload trace wiretap"),
    ("corosyncsim", "corosyncsim.scenarios", "scenario scenario_programs scenario_runner shrink"),
    ("corosyncsim.device", "corosyncsim.services.device", "connection qdevice qnetd"),
    ("corosyncsim.injection", "corosyncsim.model", "ageing odd_nodes"),
    ("corosyncsim.injection", "corosyncsim.plan", "faults"),
    ("corosyncsim.model", "corosyncsim", "kernel"),
    ("corosyncsim.model", "corosyncsim.plan", "listing"),
    ("corosyncsim.model", "corosyncsim.record", "payload"),
    ("corosyncsim.record", "corosyncsim", "timeline"),
    ("corosyncsim.record", "corosyncsim.checkers", "overlap"),
    ("corosyncsim.record", "corosyncsim.model", "recorder"),
    ("corosyncsim.services", "corosyncsim.plan", "options"),
    ("corosyncsim.services", "corosyncsim.record", "journal"),
)
_RENAMES = {
    "corosyncctl.change.quorum_guard": "corosyncctl.guard.vote_change",
    "corosyncctl.change.split_brain": "corosyncctl.guard.split_brain",
    "corosyncctl.cluster.shutdown": "corosyncctl.host.shutdown",
    "corosyncctl.device.services": "corosyncctl.device.server_service",
    "corosyncctl.stack.guards": "corosyncctl.stack.preconditions",
    "corosyncctl.stack.init_system": "corosyncctl.host.init_system",
    "corosyncctl.causes": "corosyncctl.diagnose.history.departure",
    "corosyncctl.rules": "corosyncctl.diagnose.checks.catalog",
    "corosyncctl.diagnose.case": "corosyncctl.diagnose.analysis.absence",
    "corosyncctl.diagnose.causes": "corosyncctl.diagnose.history.departure",
    "corosyncctl.diagnose.faults": "corosyncctl.diagnose.analysis.links",
    "corosyncctl.diagnose.observations": "corosyncctl.diagnose.model.case",
    "corosyncctl.diagnose.rules": "corosyncctl.diagnose.checks.catalog",
    "corosyncctl.diagnose.timer_rules": "corosyncctl.diagnose.checks.timers",
    "corosyncd.executive.orders": "corosyncd.executive.control_messages",
    "corosyncd.totem.odd_node": "corosyncd.totem.guards.list_mismatch",
    "corosyncd.knet.assembly": "corosyncd.knet.defragmenter",
    "corosyncsim.services.defects": "corosyncsim.injection.service_defects",
    "corosyncsim.spread": "corosyncsim.parallel",
}
_INTO_QUARANTINE = {
    "connectivity": "detectors.pairs",
    "exclusion": "admission",
    "health": "notices",
    "health_check": "health_check",
    "health_wire": "wire",
    "lossy": "detectors.loss",
    "size_check": "detectors.sizes",
    "stall": "detectors.stall",
}
_RENAMES |= {
    f"{package}.{old}": f"corosyncd.totem.guards.quarantine.{new}"
    for package in ("corosyncd.totem", "corosyncd.totem.guards")
    for old, new in _INTO_QUARANTINE.items()
}
MOVED = {f"{old}.{name}": f"{new}.{name}" for old, new, names in _MOVES for name in names.split()} | _RENAMES
_COMMAND_PARTS = {
    "doctor": "diagnose.checks.report",
    "events": "diagnose.history.event diagnose.collect.events",
    "explain": "diagnose.analysis.answer diagnose.analysis.narrative commands.explain_input",
}
SPLIT = {
    f"{old}.{name}": [*(f"corosyncctl.{part}" for part in parts.split()), f"corosyncctl.commands.{name}"]
    for old in ("corosyncctl", "corosyncctl.diagnose")
    for name, parts in _COMMAND_PARTS.items()
}
"""The former modules whose names are now spread over several."""
_REMOVED_PACKAGES = ("corosyncd.keyspace", "corosyncsim.device")


class MovedModules:
    """Import finder and loader for the former paths. It does not derive from ``importlib.abc``, which is slow to import."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name in _REMOVED_PACKAGES:
            return ModuleSpec(name, None, is_package=True)
        return ModuleSpec(name, self, origin=name) if name in MOVED or name in SPLIT else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create a default module object, which ``exec_module`` then replaces."""

    def exec_module(self, module: ModuleType) -> None:
        """Make both paths refer to one module object, so that classes are identical and patches apply to both."""
        former = module.__name__
        current = SPLIT.get(former) or [MOVED[former]]
        warnings.warn(f"{former} is deprecated; use {', '.join(current)}", DeprecationWarning, stacklevel=2)
        if former in MOVED:
            sys.modules[former] = import_module(MOVED[former])
            return
        for part in map(import_module, current):
            vars(module).update({name: value for name, value in vars(part).items() if not name.startswith("_")})

    def get_code(self, name: str) -> CodeType:
        """Return what ``python -m`` executes."""
        current = MOVED.get(name) or SPLIT[name][-1]
        return compile(f"import runpy; runpy.run_module({current!r}, run_name='__main__', alter_sys=True)", name, "exec")


sys.meta_path.append(MovedModules())
