"""Serialises reload requests, and writes the result of each into the map. See ``reload_plan`` for the decisions."""

from __future__ import annotations

from collections.abc import Sequence

from coroipc.errors import Status
from corosyncd.executive.actions import ReloadConfiguration
from corosyncd.executive.config_map_owner import ConfigMapOwner
from corosyncd.executive.engine_state import EngineState, Phase
from corosyncd.executive.reload_plan import plan
from corosyncd.executive.state import ExecutiveState
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.values import Value, int32, text
from corosyncd.link.messages import Reloaded, ReloadRequested

MAXIMUM_ERROR_LENGTH = 1000
"""Maximum length of ``config.reload_error_message``. The log has every reason in full."""


class Reloads:
    """Queues reload requests so that only one read of the file runs at a time.

    Requests that arrive during a read share the next one, because the current read may have missed their edits.
    """

    def __init__(self, state: ExecutiveState, keys: ConfigMapOwner) -> None:
        self.requested = False
        """Whether a cluster-wide reload was requested on this node and has not been forwarded yet."""
        self._state = state
        self._keys = keys
        self._reading: list[tuple[EngineState, int]] | None = None
        self._next: list[tuple[EngineState, int]] = []
        self._written: list[str] = []
        """The keys that the current read has changed."""

    def add(self, engine: EngineState, token: int) -> None:
        """Queue an engine's reload request. The reply is a ``Reloaded`` with the same token."""
        self._next.append((engine, token))
        self._start()

    def done(self, status: int) -> None:
        """Reply to the requests that the finished read covers, and start another read if more have arrived.

        The replies wait for the affected engines. Otherwise a client's next request could overtake the reload, and be undone.
        """
        answered, self._reading = self._reading or [], None
        written, self._written = self._written, []
        for engine, token in answered:
            self._keys.reply_when_applied(engine, Reloaded(token, status), written)
        self._start()

    def engine_gone(self, engine: EngineState) -> None:
        """Drop a dead engine's requests, since its replacement does not expect the replies."""
        if self._reading is not None:
            self._reading = [request for request in self._reading if request[0] is not engine]
        self._next = [request for request in self._next if request[0] is not engine]

    def _start(self) -> None:
        if self._reading is None and self._next:
            self._reading, self._next = self._next, []
            self._state.act(ReloadConfiguration())

    def forward_request(self, *, in_sync: bool) -> None:
        """Have the cfg engine multicast a requested reload. The request stays pending until cfg admits requests."""
        cfg = self._state.engines.get("cfg")
        if self.requested and cfg is not None and cfg.phase is Phase.RUNNING and not in_sync:
            self.requested = False
            cfg.send(ReloadRequested())

    def apply(self, wanted: Sequence[tuple[str, Value]]) -> None:
        """Update the map to match the new file."""
        changes = plan(dict(self._keys.config_map.items()), dict(wanted))
        for name in changes.after_restart:
            self._state.logger.notice("setting_needs_restart", key=name)
        self._state.logger.notice("config_reloaded", changes=changes.summary())
        self._publish(runtime_keys.reload_progress(True, True))
        self._keys.remove([*changes.removed, runtime_keys.RELOAD_ERROR])
        self._written += changes.removed
        self._publish([*changes.changed, (runtime_keys.RELOAD_SUMMARY, text(changes.summary()))])
        self._publish([("config.reload_status", int32(1)), *runtime_keys.reload_progress(False, False)])

    def refuse(self, problems: Sequence[str]) -> None:
        """Publish why the file was rejected.

        From 3.1.9 on, ``corosync-cfgtool -R`` reports a failure only if ``config.reload_error_message`` is set.
        """
        more = f" (and {len(problems) - 1} more in the log)" if len(problems) > 1 else ""
        message = text(problems[0][:MAXIMUM_ERROR_LENGTH].replace("\0", "?") + more)
        self._publish([(runtime_keys.RELOAD_ERROR, message), ("config.reload_status", int32(Status.INVALID_PARAM))])

    def _publish(self, pairs: Sequence[tuple[str, Value]]) -> None:
        self._written += [name for name, _value in pairs]
        self._keys.publish(pairs)
