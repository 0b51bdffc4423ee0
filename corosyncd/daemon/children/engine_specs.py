"""The service engines that a configuration asks for."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from corosyncd.config.settings import DaemonSettings
from corosyncd.link.link import RING_BYTES, SMALL_RING_BYTES


@dataclass(frozen=True, slots=True)
class EngineSpec:
    """How to start one engine."""

    name: str
    path: str
    """``module:Class``."""
    subsystem: str
    """What its log lines are filed under."""
    serves_clients: bool = True
    ring_bytes: int = SMALL_RING_BYTES
    """Size of each of the link's two rings."""
    shares_process: bool = False
    """It has so little to do that it lives in one process with the others that say so: each would take 4 MB of its own."""
    crash_policy: str = "restart"
    """After the engine's death: "restart" starts it again, "leave" stops the node."""
    confined: bool = True

    @property
    def module(self) -> str:
        """The module that holds its class."""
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
"""In the order of loading. Clients' messages go through cpg and loaded engines: the others do with small rings."""


def uses_votequorum(settings: DaemonSettings) -> bool:
    """Whether votes decide about quorum."""
    return bool(settings["quorum_provider"] == "corosync_votequorum")


def engine_specs(settings: DaemonSettings) -> list[EngineSpec]:
    """Every engine of a node with these settings, in the order of loading."""
    specs = [spec for spec in UPSTREAM_ENGINES if spec.name != "votequorum" or uses_votequorum(settings)]
    for loaded in settings["engines"]:
        spec = EngineSpec(loaded["name"], loaded["import"], loaded["name"].upper()[:6], ring_bytes=RING_BYTES)
        specs.append(replace(spec, crash_policy=loaded.get("crash_policy", "restart"), confined=loaded.get("confinement", False)))
    return specs
