"""The service engines that a configuration asks for."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from corosyncd.config.settings import DaemonSettings
from corosyncd.link.link import RING_BYTES, SMALL_RING_BYTES


@dataclass(frozen=True, slots=True)
class EngineSpec:
    """The parameters for starting one engine."""

    name: str
    path: str
    """The engine's class, as ``module:Class``."""
    subsystem: str
    """The subsystem under which the engine logs."""
    serves_clients: bool = True
    ring_bytes: int = SMALL_RING_BYTES
    """The size of each of the engine link's two ring buffers."""
    shares_process: bool = False
    """Whether the engine shares one process with the other lightly loaded engines, which saves 4 MB per engine."""
    crash_policy: str = "restart"
    """What to do when the engine dies; see ``EngineState``."""
    confined: bool = True

    @property
    def module(self) -> str:
        """The module that defines the engine's class."""
        return self.path.partition(":")[0]


UPSTREAM_ENGINES: Final = (
    EngineSpec("cmap", "corosyncd.engines.cmap.engine:CmapEngine", "CMAP"),
    EngineSpec("cfg", "corosyncd.engines.cfg.engine:CfgEngine", "CFG"),
    EngineSpec("cpg", "corosyncd.engines.cpg.engine:CpgEngine", "CPG", ring_bytes=RING_BYTES),
    EngineSpec("pload", "corosyncd.engines.pload.engine:PloadEngine", "PLOAD", serves_clients=False, shares_process=True),
    EngineSpec("mon", "corosyncd.engines.mon.engine:MonEngine", "MON", serves_clients=False, shares_process=True),
    EngineSpec("wd", "corosyncd.engines.wd.engine:WdEngine", "WD", serves_clients=False, shares_process=True),
    EngineSpec("votequorum", "corosyncd.engines.votequorum.engine:VoteQuorumEngine", "VOTEQ"),
    EngineSpec("quorum", "corosyncd.engines.quorum.engine:QuorumEngine", "QUORUM"),
)
"""The built-in engines in load order. Only cpg carries client messages, so the others use small ring buffers."""


def uses_votequorum(settings: DaemonSettings) -> bool:
    """Return whether votequorum is the quorum provider."""
    return bool(settings["quorum_provider"] == "corosync_votequorum")


def engine_specs(settings: DaemonSettings) -> list[EngineSpec]:
    """Return the engines of a node with these settings, in load order."""
    specs = [spec for spec in UPSTREAM_ENGINES if spec.name != "votequorum" or uses_votequorum(settings)]
    for loaded in settings["engines"]:
        spec = EngineSpec(loaded["name"], loaded["import"], loaded["name"].upper()[:6], ring_bytes=RING_BYTES)
        specs.append(replace(spec, crash_policy=loaded["crash_policy"], confined=loaded["confinement"]))
    return specs
