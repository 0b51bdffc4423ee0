"""The blocking quorum client.

Source: quorum_overview(3), docs/protocol/client-api.md §4.
"""

from __future__ import annotations

from coroipc.handshake import SMALL_MESSAGES
from coroipc.library import BlockingLibrary, Operation, call
from libquorum import messages
from libquorum.messages import Event, Model, Provider, Track, decode_event


class Session:
    """The state of a quorum connection: its event model and the provider that the daemon reported."""

    def __init__(self, model: int) -> None:
        """``model`` is a Model."""
        self.model = model
        self.provider: int = Provider.FREE

    def choose_model(self) -> Operation[None]:
        """Select the event model after connecting. Raises InvalidParameter for an unknown model."""
        if self.model == Model.V0:
            self.provider = (yield from call(messages.GettypeRequest(), messages.GettypeResponse)).provider
        else:
            self.provider = (yield from call(messages.ModelGettypeRequest(self.model), messages.ModelGettypeResponse)).provider


class Quorum(BlockingLibrary[Event]):
    """A connection to the quorum service."""

    def __init__(
        self,
        model: int = Model.V1,
        *,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """Connect to the daemon (C: quorum_initialize for ``Model.V0``, quorum_model_initialize).

        Raises LibraryError (no daemon), SecurityError (untrusted server), TryAgain (the daemon is starting), TimedOut,
        AccessDenied, InvalidParameter (unknown model).

        :param model: The Model, which determines the types of events.
        :param timeout: Time limit for connecting and for each later call, in seconds. Default: none.
        :param instance: Name of the daemon instance. Default: ``COROSYNC_INSTANCE``, or the unnamed instance.
        :param socket_directory: Directory of the daemon's sockets, if they are in the file system. Default:
            ``COROSYNC_SOCKET_DIRECTORY``.
        :param server_user: Name or uid of the daemon's user, if neither root nor the caller. Default: ``COROSYNC_SERVER_USER``.
        :param max_message_size: Size limit for requests, replies and events, in bytes. Default: 64 KiB.
        """
        self._session = Session(model)
        super().__init__(
            "quorum",
            decode_event,
            self._session.choose_model,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
            max_message_size=max_message_size,
        )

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
