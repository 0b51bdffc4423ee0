"""The confinement policy of each daemon process. docs/internals/hardening.md shows them as a table."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from coroipc.server.files import DEFAULT_DIRECTORY as SHARED_MEMORY
from coroipc.server.local_group import GROUP_FILE
from corosyncd.config.defaults import text_or_default
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.confinement.capabilities import Capability
from corosyncd.confinement.policy import Policy, fatal_mechanisms
from corosyncd.confinement.syscalls import assembled_base
from corosyncd.daemon.children.engine_specs import EngineSpec
from corosyncd.daemon.system.watchdog_marker import WatchdogMarker
from corosyncd.knet.key import KEY_FILE
from corosyncd.log.boot_id import BOOT_ID_FILE
from corosyncd.log.settings import Settings

_FOR_CLIENTS: Final = Capability.CHOWN | Capability.DAC_OVERRIDE | Capability.FOWNER
"""Capabilities needed to give a connection's files to the client's user, and to remove them later."""
_FOR_THE_RING: Final = Capability.NET_ADMIN | Capability.NET_BIND_SERVICE | Capability.IPC_LOCK
"""Capabilities needed for large socket buffers, ports below 1024, and locked memory."""
_FOR_CHILDREN: Final = Capability.SYS_NICE | Capability.KILL
_TIME_ZONES: Final = ("/etc/localtime", "/usr/share/zoneinfo")


class Policies:
    """Builds the policies. A process whose policy is None or absent stays unconfined."""

    def __init__(self, outcome: LoadedConfiguration, specs: Sequence[EngineSpec]) -> None:
        """Call this before starting any other process or thread."""
        keys = dict(outcome.keys)
        self._settings = outcome.settings
        self._enabled = outcome.settings["system"]["confinement"] == "yes"
        self._specs = specs
        self._secrets = (outcome.settings["file"], KEY_FILE, text_or_default(keys.get, "totem.keyfile"))
        self._watchdog = text_or_default(keys.get, "resources.watchdog_device")
        if self._enabled:  # Children inherit the cached results.
            fatal_mechanisms()
            with suppress(OSError):  # Each process reports this when it is confined.
                assembled_base()

    def executive(self) -> Policy | None:
        """Return the executive's policy. The executive and the programs that it runs need the network and the configuration."""
        kept = _FOR_THE_RING | _FOR_CHILDREN | Capability.DAC_OVERRIDE
        with suppress(OSError):
            # hidepid hides a process that has more capabilities, and a hidden engine that is starved of CPU time would seem hung.
            if b"hidepid=" in Path("/proc/self/mounts").read_bytes():
                kept |= _FOR_CLIENTS | Capability.SYS_BOOT
        return self._if_enabled(Policy(kept, sandbox=False))

    def fork_server(self) -> Policy | None:
        """Return the policy of the fork server, which keeps what its children need and sends the exit notice."""
        if not all(spec.confined for spec in self._specs):
            return None
        return self._if_enabled(Policy(_FOR_CLIENTS | _FOR_CHILDREN | Capability.SYS_BOOT, sandbox=False))

    def engines(self) -> dict[str, Policy]:
        """Return the engines' policies by name. Engines that share a process get the same policy."""
        return {
            spec.name: self._watchdog_process() if spec.shares_process else self._engine(spec)
            for spec in self._specs
            if spec.confined and self._enabled
        }

    def sweeper(self) -> Policy | None:
        """Return the policy of the sweeper, which removes files owned by clients."""
        return self._if_enabled(self._sandbox(Capability.DAC_OVERRIDE | Capability.FOWNER)._replace(directories=[SHARED_MEMORY]))

    def state_writer(self) -> Policy | None:
        """Return the policy of a counter's writer, which needs no access because its file is already open."""
        return self._if_enabled(Policy())

    def log(self, settings: Settings) -> Policy | None:
        """Return the policy of the log process, whose files may belong to another user."""
        policy = self._sandbox(Capability.DAC_OVERRIDE)._replace(
            calls=["syslog"],
            readable=[*_TIME_ZONES, BOOT_ID_FILE],
            directories=[self._settings["state_dir"]],
            files=settings.files,
        )
        return self._if_enabled(policy)

    def _engine(self, spec: EngineSpec) -> Policy:
        return self._sandbox(_FOR_CLIENTS)._replace(
            calls=["clients", *self._link_calls()],
            modules=["corosyncd", spec.module],
            readable=["/proc", GROUP_FILE],
            directories=[SHARED_MEMORY],
        )

    def _watchdog_process(self) -> Policy:
        has_device = self._watchdog != "off"
        return self._sandbox(Capability.DAC_OVERRIDE | Capability.SYS_BOOT)._replace(
            calls=["watchdog", *self._link_calls()],
            readable=["/proc"],
            directories=[SHARED_MEMORY],
            files=[str(WatchdogMarker(self._settings["run_dir"]).path)] if has_device else [],
            devices=[self._watchdog] if has_device else [],
        )

    def _link_calls(self) -> list[str]:
        return ["sysv"] if self._settings["system"]["link_semaphores"] == "sysv" else []

    def _sandbox(self, capabilities: Capability) -> Policy:
        return Policy(capabilities, modules=["corosyncd"], secrets=self._secrets)

    def _if_enabled(self, policy: Policy) -> Policy | None:
        return policy if self._enabled else None
