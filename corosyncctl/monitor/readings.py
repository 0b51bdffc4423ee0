"""Takes readings of the daemon's state for metrics and live views.

To limit the load on the daemon, each reading fetches single keys over persistent connections.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from typing import Final, NamedTuple

from coroipc.errors import CorosyncError, TryAgain
from corosyncctl.cluster.node_list import ConfiguredNode, node_list, setting
from corosyncctl.cluster.probe import STALL_SECONDS, Probe
from corosyncctl.cluster.snapshot import Reader, Snapshot, number
from corosyncctl.diagnose.collect.files import daemon_errors, files_of, host_facts
from corosyncctl.diagnose.model.observations import Files
from corosyncd import DEFAULT_STATE_DIRECTORY
from corosyncd.config import source
from corosyncd.config.load import load
from corosyncd.icmap.runtime_keys import RELOAD_ERROR, engine_deaths
from corosyncd.knet.key import KEY_FILE
from libcfg import Cfg
from libcpg import Cpg
from libquorum import Quorum, Track

LAST_LONG_PAUSE: Final = "schedmiss.0.timestamp"
_COUNTERS: Final = (
    *("srp.operational_entered", "srp.operational_token_lost", "srp.mtt_rx_token", "srp.time_since_token_last_received"),
    *("totem.pauses", "totem.broken_pairs", LAST_LONG_PAUSE),
)
_DAEMON_PATHS: Final = ("totem.keyfile", "system.state_dir", ".logfile")


class Reading(NamedTuple):
    """A snapshot with the counters that only monitoring needs."""

    time: float
    """Seconds since the epoch."""
    snapshot: Snapshot
    counters: dict[str, int]
    """Counters from the daemon's statistics map, by key without the ``stats.`` prefix."""
    pings: dict[tuple[int, int], tuple[int, int]]
    """knet's heartbeats sent and answered, by node and link."""
    engine_deaths: dict[str, int]
    """The number of deaths of each engine; empty for Corosync."""
    reload_refused: bool


class DaemonMonitor:
    """The persistent connections to one daemon. All methods raise CorosyncError, and block while the daemon hangs."""

    def __init__(self, progress: Callable[[], object] = lambda: None) -> None:
        """Connect. See ``Reader`` for ``progress``."""
        with ExitStack() as stack:
            self._reader = stack.enter_context(closing(Reader(progress)))
            self._changes = stack.enter_context(Quorum())
            self._changes.trackstart(Track.CHANGES)
            self._reader.cmap.track("nodelist.", prefix=True)
            self._reader.cmap.track("config.", prefix=True)
            keys = [entry.key.split(".") for entry in self._reader.cmap.iterate("runtime.services.")]
            self._engines = [key[2] for key in keys if key[-1] == "service_id"]
            self.state_directory = ""
            """The directory of the flight record; empty for Corosync."""
            if number(self._reader.statistics, "stats.totem.pauses") is not None:
                self.state_directory = str(setting(self._reader.cmap, "system.state_dir") or DEFAULT_STATE_DIRECTORY)
            self._resources = stack.pop_all()
        self._nodelist: list[ConfiguredNode] | None = None
        self._probe: Probe | None = None
        self._stalled: bool | None = None
        self.refused = False
        """Whether cpg refused the last new connection."""
        self.reloads = 0
        """A counter that increases whenever the configuration in force may have changed."""

    def wait(self, seconds: float) -> bool:
        """Wait for a change of membership, quorum or configuration. Return whether there was one."""
        changed = self._changes.next_event(seconds) is not None
        changed |= bool(list(self._changes.events(0)))
        if list(self._reader.cmap.events(0)):
            self._nodelist, changed = None, True
            self.reloads += 1
        return changed

    def probe(self, *, start: bool, timeout: float = 0.0) -> bool | None:
        """Check on the test message in flight, first sending a new one if ``start`` is true and none is in flight.

        Return whether the ring is stalled, or None if that is unknown.
        """
        if start:
            self._connect()
        try:
            if self._probe is not None:
                if start:
                    self._probe.start()
                waiting = self._probe.waiting(timeout)
                self._stalled = True if waiting >= STALL_SECONDS else self._stalled if waiting else False
        except CorosyncError:  # The cpg engine is restarting or disabled.
            self._close_probe()
        return self._stalled

    def _connect(self) -> None:
        """Test whether cpg accepts a new client.

        An existing connection would keep working when descriptors or /dev/shm run out.
        """
        try:
            if self._probe is None:
                self._probe = Probe()
            else:
                Cpg().close()
            self.refused = False
        except CorosyncError as error:
            self.refused = not isinstance(error, TryAgain)

    def read(self) -> Reading:
        """Take a reading."""
        cmap, statistics = self._reader.cmap, self._reader.statistics
        if self._nodelist is None:
            self._nodelist = node_list(cmap)
        snapshot = self._reader.snapshot(self._nodelist)._replace(stalled=self._stalled, cpg_refused=self.refused)
        pings = {}
        for node, link in [(peer, link) for peer in snapshot.nodes for link in peer.links if link.mtu is not None]:
            prefix = f"stats.knet.node{node.id}.link{link.number}."
            sent, answered = (number(statistics, prefix + name) or 0 for name in ("tx_ping_packets", "rx_pong_packets"))
            pings[node.id, link.number] = (sent, answered)
        return Reading(
            time=time.time(),
            snapshot=snapshot,
            counters={key: value for key in _COUNTERS if (value := number(statistics, f"stats.{key}")) is not None},
            pings=pings,
            engine_deaths={name: number(cmap, engine_deaths(name)) or 0 for name in self._engines if snapshot.corosyncd},
            reload_refused=bool(setting(cmap, RELOAD_ERROR)),
        )

    def _close_probe(self) -> None:
        if self._probe is not None:
            self._probe.close()
        self._probe = self._stalled = None

    def close(self) -> None:
        """Disconnect."""
        self._close_probe()
        self._resources.close()


def any_engine_accepts() -> bool:
    """Return whether any of the daemon's engines accepts a client. The others do while one restarts."""
    for connect in (Cfg, Quorum):
        with suppress(CorosyncError, OSError):
            connect().close()
            return True
    return False


def compare_files(config: str, snapshot: Snapshot) -> tuple[Files | None, list[str]]:
    """Compare the configuration and key file with the daemon. Return the result, and the paths of the files."""
    config = source.specified(config) or snapshot.config_file
    loaded = load(config, hint=str(snapshot.node), host=host_facts(snapshot))
    key_file = str(next((value.python() for key, value in loaded.keys if key == "totem.keyfile"), KEY_FILE))
    paths = [*filter(None, source.choose(config)), key_file]
    # Without access to the key and to the daemon's directories, the settings can still be compared.
    if all(error.key.endswith(_DAEMON_PATHS) for error in loaded.errors) and not daemon_errors(
        loaded.errors, privileged=os.geteuid() == 0
    ):
        loaded = replace(loaded, errors=[])
    return files_of(loaded, snapshot), paths
