"""libcmap's multi-request operations and trackers, against a scripted daemon."""

from __future__ import annotations

import pytest

import libcmap
import libcmap.messages as cmap
import libcmap.session
from coroipc.errors import InvalidParameter, MessageError, Status, TryAgain
from coroipc.layouts import decode, encode, status_response
from tests.support.scripted_daemon import Daemon, install


@pytest.fixture
def daemon(monkeypatch: pytest.MonkeyPatch) -> Daemon:
    return install(monkeypatch)


def test_a_value_larger_than_the_first_room_is_asked_for_again(daemon: Daemon) -> None:
    value = b"v" * 1000 + b"\0"

    def answer(request: bytes) -> bytes:
        room = decode(cmap.GetRequest, request).room
        if room and room < len(value):
            return encode(cmap.GetResponse(), Status.INVALID_PARAM)
        return encode(cmap.GetResponse(11, len(value), value.ljust(room, b"\0") if room else b""))

    daemon.answer = answer
    assert libcmap.Cmap().get("some.key") == "v" * 1000
    assert [decode(cmap.GetRequest, request).room for request in daemon.requests] == [
        libcmap.session.INITIAL_BUFFER_SIZE,
        0,
        1001,
    ]


def test_a_value_shorter_than_announced_is_an_error(daemon: Daemon) -> None:
    daemon.answer = lambda request: encode(cmap.GetResponse(11, 300, b"short"))
    with pytest.raises(MessageError, match="300"):
        libcmap.Cmap().get("some.key")


def test_a_value_that_grows_at_every_attempt_is_given_up(daemon: Daemon) -> None:
    def answer(request: bytes) -> bytes:
        room = decode(cmap.GetRequest, request).room
        if room:
            return encode(cmap.GetResponse(), Status.INVALID_PARAM)
        return encode(cmap.GetResponse(11, 300 + len(daemon.requests), b""))

    daemon.answer = answer
    with pytest.raises(TryAgain):
        libcmap.Cmap().get("some.key")
    assert len(daemon.requests) == 2 * libcmap.session.GET_ATTEMPTS


def test_the_statistics_are_chosen_when_the_connection_opens(daemon: Daemon) -> None:
    libcmap.Cmap(libcmap.Map.STATS)
    assert [decode(cmap.SetCurrentMapRequest, request).map_id for request in daemon.requests] == [1]


def notification(instance: int, event: int = 2) -> bytes:
    return encode(cmap.Notification(instance, "some.key", event, 6, b"\2\0\0\0", 11, b"old\0"))


def test_a_change_names_its_tracker_and_has_both_values(daemon: Daemon) -> None:
    daemon.answer = lambda request: encode(cmap.TrackAddResponse(77))
    library = libcmap.Cmap()
    tracker = library.track("some.", prefix=True)
    assert decode(cmap.TrackAddRequest, daemon.requests[0]) == cmap.TrackAddRequest("some.", 15, tracker.instance)
    daemon.events.append(notification(tracker.instance))
    change = library.next_event(0)
    old, new = libcmap.Value(11, "old"), libcmap.Value(6, 2)
    assert change == libcmap.KeyChange(tracker.instance, "some.key", libcmap.Track.MODIFY, new, old)


def test_events_of_an_ended_or_unknown_tracker_are_not_seen(daemon: Daemon) -> None:
    daemon.answer = lambda request: encode(cmap.TrackAddResponse(77))
    library = libcmap.Cmap()
    ended, kept = library.track("some.key"), library.track("some.key")
    library.untrack(ended)
    daemon.events += [notification(ended.instance), notification(12345), notification(kept.instance)]
    assert [change.tracker for change in library.events(0)] == [kept.instance]
    assert daemon.requests[-1] == encode(cmap.TrackDeleteRequest(77))


def test_a_refused_tracker_leaves_nothing_behind(daemon: Daemon) -> None:
    daemon.answer = lambda request: encode(cmap.TrackAddResponse(), Status.INVALID_PARAM)
    library = libcmap.Cmap()
    with pytest.raises(InvalidParameter):
        library.track("some.key")
    daemon.events.append(notification(1))
    assert list(library.events(0)) == []


def test_a_daemon_without_batches_is_asked_for_each_value(daemon: Daemon) -> None:
    replies = iter(
        [
            encode(cmap.IterationResponse(1)),
            encode(cmap.IterationNextResponse("gone", 1, 2)),
            encode(cmap.GetResponse(), Status.NOT_EXIST),
            encode(cmap.IterationNextResponse("kept", 1, 2)),
            encode(cmap.GetResponse(2, 1, b"\7")),
            encode(cmap.IterationNextResponse(), Status.NO_SECTIONS),
            status_response(cmap.Response.ITERATION_FINALIZE),
        ]
    )
    daemon.answer = lambda request: next(replies)
    assert list(libcmap.Cmap().items()) == [("kept", (2, 7))]


@pytest.mark.parametrize("length", [2, 6, 7])
def test_a_truncated_batch_is_an_error(length: int) -> None:
    with pytest.raises(MessageError, match="rows end"):
        cmap.unpack_rows((cmap.ROW.pack(3, 2, 1) + b"key\7")[:length])
