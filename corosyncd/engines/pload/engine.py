"""The pload service engine: every node multicasts messages as fast as the ring allows, and then every daemon exits.

This reproduces Corosync's built-in load test. To prevent accidents, the key that starts it must be set to a phrase that spells
out the consequences.

Source: docs/protocol/services.md §6.6.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import ClassVar, Final

from coroipc.layouts import encode
from coroipc.map_values import ValueType
from corosyncd.engines.engine import Description, Engine, Host, KeyChange, Unconfirmed
from corosyncd.engines.pload import wire
from corosyncd.engines.pload.wire import Function, Start
from corosyncd.engines.wire import decode

START_KEY: Final = "pload.start"
START_VALUE: Final = "i_totally_understand_pload_will_crash_my_cluster_and_kill_corosync_on_exit"
DEFAULT_COUNT: Final = 1_500_000
DEFAULT_SIZE: Final = 300
EXIT_STATUS: Final = 99
BURST: Final = 256
"""The number of messages sent before yielding to the engine's other work."""
RETRY_SECONDS: Final = 0.002
"""The delay before sending resumes after a burst or a full send queue."""


class PloadEngine(Engine):
    """The load test service. It is idle until START is delivered, and runs at most one test."""

    description: ClassVar[Description] = Description(
        name="pload",
        service_id=wire.SERVICE_ID,
        load_name="corosync_pload",
        title="corosync profile loading service",
        functions=len(Function),
        tracked=("pload.",),
        control_messages={Function.START: Unconfirmed.REPEATED},
    )

    def __init__(self, host: Host, saved_state: bytes | None = None) -> None:
        """Create an idle engine. A restarted engine does not resume a test that was in progress."""
        super().__init__(host, saved_state)
        self._test: Start | None = None
        self._message = b""
        self._left = 0
        self._delivered = 0
        self._first_at = 0.0

    def keys_changed(self, changes: list[KeyChange]) -> None:
        """Start the test if any ``pload.`` key changes while START_KEY has START_VALUE.

        Values present at startup do not start it.
        """
        value = self.host.key(START_KEY)
        if self._test is not None or value is None or value.python() != START_VALUE:
            return
        size = self._number("pload.size", DEFAULT_SIZE)
        if size > wire.SIZE_MAXIMUM:
            size = wire.SIZE_MAXIMUM
            self.host.logger.warning("load_test_size_limited", size=size)
        self.host.logger.warning("load_test_starting")
        start = Start(self._number("pload.count", DEFAULT_COUNT), size)
        self.host.multicast_raw(encode(start))

    def deliver(self, source: int, function: int, message: bytes) -> None:
        """Begin the test on the first START, and count the MCAST messages of all nodes."""
        if function == Function.START:
            start = decode(Start, message)
            if self._test is None:
                self._begin(source, start)
            return
        self._delivered += 1
        if self._delivered == 1:
            self._first_at = self.host.now()
        if self._test is not None and self._delivered == self._test.messages:
            self._finish(self._test)

    def timer(self, token: Hashable) -> None:
        """Resume sending."""
        self._send()

    def _begin(self, source: int, start: Start) -> None:
        if not start.messages or start.size > wire.SIZE_MAXIMUM:
            self.host.logger.warning("load_test_ignored", node=source, messages=start.messages, size=start.size)
            return
        self._test = start
        self._message = wire.load_message(start.size)
        self._left = start.messages
        self._send()

    def _send(self) -> None:
        for _ in range(min(BURST, self._left)):
            if self.host.credit() < len(self._message):
                break
            self.host.multicast_raw(self._message)
            self._left -= 1
        if self._left:
            self.host.after(RETRY_SECONDS, "send")

    def _finish(self, test: Start) -> None:
        seconds = max(self.host.now() - self._first_at, 1e-9)
        rate = test.messages / seconds
        self.host.logger.notice(
            "load_test_finished",
            messages=test.messages,
            size=test.size,
            seconds=seconds,
            rate=rate,
            mib_per_second=rate * test.size / 2**20,
        )
        self.host.fatal(EXIT_STATUS, "the load test is over")

    def _number(self, key: str, default: int) -> int:
        value = self.host.key(key)
        return int.from_bytes(value.data, "little") if value is not None and value.type == ValueType.UINT32 else default
