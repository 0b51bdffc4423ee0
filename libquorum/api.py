"""The quorum library: ``Quorum`` blocks, ``AsyncQuorum`` is for asyncio.

Source: quorum_overview(3), docs/protocol/client-api.md §4.
"""

from __future__ import annotations

from typing import Unpack

from coroipc.handshake import Options
from coroipc.library import BlockingLibrary, Operation, call
from libquorum import messages
from libquorum.messages import Event, Model, Provider, Track, decode_event


class Session:
    """A quorum connection without I/O: its event model and what the daemon said about the provider."""

    def __init__(self, model: int) -> None:
        """``model`` is a Model."""
        self.model = model
        self.provider: int = Provider.FREE

    def choose_model(self) -> Operation[None]:
        """The first operation on a connection. Raises InvalidParameter for an unknown model."""
        if self.model == Model.V0:
            self.provider = (yield from call(messages.GettypeRequest(), messages.GettypeResponse)).provider
        else:
            self.provider = (yield from call(messages.ModelGettypeRequest(self.model), messages.ModelGettypeResponse)).provider


class Quorum(BlockingLibrary[Event]):
    """A connection to the quorum service."""

    def __init__(self, model: int = Model.V1, **daemon: Unpack[Options]) -> None:
        """Connect (C: quorum_initialize for ``Model.V0``, quorum_model_initialize).

        ``instance`` selects the daemon (default: COROSYNC_INSTANCE). ``server_user`` is its user, if neither root nor the caller
        (default: COROSYNC_SERVER_USER). Raises LibraryError, SecurityError (untrusted server), TryAgain (the daemon is starting),
        AccessDenied, InvalidParameter (model).

        ``timeout`` limits connecting and each later call, in seconds.
        """
        self._session = Session(model)
        super().__init__("quorum", decode_event, self._session.choose_model, **daemon)

    def getquorate(self) -> bool:
        """Return whether the local partition is quorate; always True without a quorum provider.

        Like every call, it blocks while the daemon is hung.

        C: quorum_getquorate. Raises LibraryError.
        """
        return self._run(call(messages.GetquorateRequest(), messages.GetquorateResponse)).quorate

    def trackstart(self, flags: int = Track.CHANGES) -> None:
        """Subscribe to quorum and membership events. ``flags`` are Track bits.

        CURRENT and CHANGES report the current state; CHANGES and CHANGES_ONLY report later changes. C: quorum_trackstart. Raises
        Exist (already tracking; the current state is still sent), LibraryError.
        """
        self._run(call(messages.TrackstartRequest(flags)))

    def trackstop(self) -> None:
        """Unsubscribe from events. Does nothing if not subscribed.

        C: quorum_trackstop. Raises LibraryError.
        """
        self._run(call(messages.TrackstopRequest()))

    @property
    def provider(self) -> int:
        """The Provider that the daemon reported on connecting."""
        return self._session.provider
