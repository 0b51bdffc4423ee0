"""Supervision for a block or a function: ``supervised`` is a context manager and a decorator.

Source: sam_overview(3).
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Concatenate, ParamSpec, TypeVar

from coroipc.handshake import SMALL_MESSAGES, Options
from libsam.api import Sam
from libsam.health import HealthCheck
from libsam.states import State

P = ParamSpec("P")
R = TypeVar("R")


class supervised:  # noqa: N801  Lower case, like the standard library's context managers.
    """A context manager that registers, starts health checking, and stops it when the block exits normally.

    Any exception, including SystemExit, leaves checking enabled: exiting then counts as a failure, and a surviving process must
    keep sending heartbeats. As a decorator, it passes the Sam as the first argument.
    """

    def __init__(
        self,
        interval_ms: int,
        policy: int,
        *,
        check: HealthCheck | None = None,
        warn_signal: int | None = None,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """The parameters from ``timeout`` on are those of :class:`Sam`.

        :param interval_ms: Heartbeat interval in milliseconds; 0 for none.
        :param policy: The recovery Policy.
        :param check: A callback that reports the process's health, so that it need not send heartbeats itself.
        :param warn_signal: The signal that an unresponsive process receives before it is killed. Default: SIGTERM.
        """
        self._interval_ms = interval_ms
        self._policy = policy
        self._check = check
        self._warn_signal = warn_signal
        self._options = Options(timeout=timeout, instance=instance, socket_directory=socket_directory, server_user=server_user)
        self._max_message_size = max_message_size
        self._sam = Sam(max_message_size=max_message_size, **self._options)

    def __enter__(self) -> Sam:
        """Initialise, register and start. Raises the errors of those calls, and BadHandle if entered twice."""
        sam = self._sam
        sam.initialize(self._interval_ms, self._policy)
        if self._warn_signal is not None:
            sam.warn_signal_set(self._warn_signal)
        sam.register()
        if self._check is not None:
            sam.hc_callback_register(self._check)
        sam.start()
        return sam

    def __exit__(self, kind: type[BaseException] | None, *unused: object) -> None:
        """Finalise, unless the block raised an exception or has already finalised."""
        if kind is None and self._sam.state != State.FINALIZED:
            self._sam.finalize()

    def __call__(self, function: Callable[Concatenate[Sam, P], R]) -> Callable[P, R]:
        """Wrap a function so that each call runs in its own supervised block."""

        @functools.wraps(function)
        def run(*args: P.args, **kwargs: P.kwargs) -> R:
            block = supervised(
                self._interval_ms,
                self._policy,
                check=self._check,
                warn_signal=self._warn_signal,
                max_message_size=self._max_message_size,
                **self._options,
            )
            with block as sam:
                return function(sam, *args, **kwargs)

        return run
