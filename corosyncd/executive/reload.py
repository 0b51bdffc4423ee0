"""Reloads the configuration at the request's place in the total order, and writes the result into the map.

As in Corosync, the node does nothing else meanwhile. Otherwise the nodes would count different votes for a while, and a Corosync
node would switch to a key that this node has not loaded. See ``reload_plan`` for the decisions.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from coroipc.errors import Status
from coroipc.layouts import layout
from corosyncd.engines.cfg.wire import SERVICE_ID, Function, Reload
from corosyncd.executive.config_map_owner import ConfigMapOwner
from corosyncd.executive.engine_state import EngineState, Phase
from corosyncd.executive.reload_plan import compared_keys, plan
from corosyncd.executive.state import ExecutiveState
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.values import Value, int32, text
from corosyncd.link.messages import Reloaded, ReloadRequested

MAXIMUM_ERROR_LENGTH = 1000
"""Maximum length of ``config.reload_error_message``. The log has every reason in full."""


class Reloads:
    """Reads the file when a reload is delivered, and gives the cfg engine the result when it asks."""

    def __init__(self, state: ExecutiveState, keys: ConfigMapOwner, read: Callable[[float], Sequence[str] | None]) -> None:
        """``read`` is ``Hooks.read_configuration``."""
        self.requested = False
        """Whether a cluster-wide reload was requested on this node and has not been forwarded yet."""
        self.sending = False
        """Whether a message of the cfg engine, which may be a reload, has yet to leave this node."""
        self._read = read
        self._state = state
        self._keys = keys
        self._read_at: tuple[float, int] | None = None
        self._status: Status | None = Status.OK
        self._requests: list[tuple[EngineState, int]] = []
        """The requests that wait for a postponed reload."""
        self._written: set[str] = set()
        """The keys that reloads have changed, back to the last one that was answered."""
        self._answered = False

    def delivered(self, source: int, function: int, message: bytes) -> None:
        """Handle a message of the cfg service. Reloads that are delivered together share one read."""
        self.sending = bool(self._state.ring.queued_bytes(SERVICE_ID))
        place = self._state.now, self._state.ring.delivered
        if function == Function.RELOAD_CONFIG and len(message) >= layout(Reload).size:
            self._state.logger.notice("reload_requested", node=source)
            if place != self._read_at:
                self._read_at = place
                self._reload()

    def answer(self, engine: EngineState, token: int) -> None:
        """Reply to an engine's request. For cfg, the file was read on delivery; for another engine, it is read now.

        The reply waits for the affected engines. Otherwise a client's next request could overtake the reload, and be undone.
        """
        if engine.name != "cfg":
            self._reload()
        self._requests.append((engine, token))
        self._reply()

    def resume(self, now: float) -> None:
        """Repeat a read that was postponed."""
        self._state.now = now
        self._reload()

    def engine_gone(self, engine: EngineState) -> None:
        """Drop a dead engine's requests, since its replacement does not expect the replies."""
        self._requests = [request for request in self._requests if request[0] is not engine]

    def _reply(self) -> None:
        while self._requests and self._status is not None:
            engine, token = self._requests.pop(0)
            self._answered = True
            self._keys.reply_when_applied(engine, Reloaded(token, self._status), self._written)

    def _reload(self) -> None:
        if self._answered:
            self._written, self._answered = set(), False
        problems = self._read(self._state.now)
        self._status = None if problems is None else Status.INVALID_PARAM if problems else Status.OK
        if problems:
            self._refuse(problems)
        self._reply()

    def forward_request(self, *, in_sync: bool) -> None:
        """Have the cfg engine multicast a requested reload. The request stays pending until cfg admits requests."""
        cfg = self._state.engines.get("cfg")
        if self.requested and cfg is not None and cfg.phase is Phase.RUNNING and not in_sync:
            self.requested = False
            cfg.send(ReloadRequested())

    def apply(self, wanted: Sequence[tuple[str, Value]]) -> None:
        """Update the map to match the new file."""
        keys = dict(wanted)
        changes = plan(compared_keys(self._keys.config_map.items, keys), keys)
        for name in changes.after_restart:
            self._state.logger.notice("setting_needs_restart", key=name)
        self._state.logger.notice("config_reloaded", changes=changes.summary())
        self._publish(runtime_keys.reload_progress(True, True))
        self._keys.remove([*changes.removed, runtime_keys.RELOAD_ERROR])
        self._written.update(changes.removed)
        self._publish([*changes.changed, (runtime_keys.RELOAD_SUMMARY, text(changes.summary()))])
        self._publish([("config.reload_status", int32(1)), *runtime_keys.reload_progress(False, False)])

    def _refuse(self, problems: Sequence[str]) -> None:
        """Log and publish why the file was rejected.

        From 3.1.9 on, ``corosync-cfgtool -R`` reports a failure only if ``config.reload_error_message`` is set.
        """
        for problem in problems:
            self._state.logger.error("reload_failed", reason=problem)
        more = f" (and {len(problems) - 1} more in the log)" if len(problems) > 1 else ""
        message = text(problems[0][:MAXIMUM_ERROR_LENGTH].replace("\0", "?") + more)
        self._publish([(runtime_keys.RELOAD_ERROR, message), ("config.reload_status", int32(Status.INVALID_PARAM))])

    def _publish(self, pairs: Sequence[tuple[str, Value]]) -> None:
        self._written.update(name for name, _value in pairs)
        self._keys.publish(pairs)
