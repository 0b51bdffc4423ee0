"""The cmap engine: clients' requests, iterations, trackers and statistics."""

from __future__ import annotations

import struct

import pytest

from coroipc.errors import Status
from coroipc.layouts import decode, encode
from coroipc.map_values import ValueType
from coroipc.messages import status_of
from corosyncd.engines.cmap.engine import (
    ITERATIONS_OF_ONE_CLIENT,
    ITERATIONS_OF_ONE_USER,
    REQUESTS_WAITING,
    SNAPSHOTS_OF_ONE_USER,
    CmapEngine,
)
from corosyncd.engines.cmap.notifier import CONTINUE, TURN_BYTES
from corosyncd.engines.cmap.tracking import TRACKERS_OF_ONE_CLIENT, TRACKERS_OF_ONE_USER
from corosyncd.engines.engine import Client, KeyOperation
from corosyncd.engines.testing import Node
from corosyncd.icmap.values import Value, text, uint32, uint64
from corosyncd.link.messages import WITH_SIBLINGS
from corosyncd.totem.events import RingId
from libcmap.messages import (
    AdjustRequest,
    BatchRequest,
    BatchResponse,
    DeleteRequest,
    GetRequest,
    GetResponse,
    IterationFinalizeRequest,
    IterationNextRequest,
    IterationNextResponse,
    IterationRequest,
    IterationResponse,
    Map,
    Notification,
    SetCurrentMapRequest,
    SetRequest,
    Track,
    TrackAddRequest,
    TrackAddResponse,
    TrackDeleteRequest,
    TrackDeleteResponse,
    decode_event,
    unpack_rows,
)

KEYS = {
    "totem.cluster_name": text("ipcref"),
    "totem.version": uint32(2),
    "test.b": uint32(7),
    "test.a": uint64(1),
    "test.a.x": text(""),
}
UINT32_9 = uint32(9).data


class Program:
    """A client of the engine's node; the executive answers at once unless a test plays it."""

    def __init__(self, node: Node, uid: int = 0) -> None:
        self.node = node
        self.client: Client = node.connect(uid=uid)

    def ask(self, body: bytes) -> bytes:
        answers = self.node.request(self.client, body)
        self.node.host.apply_key_requests(self.node.engine)
        answers += self.node.host.take_responses(self.client)
        (answer,) = answers
        return answer

    def status(self, body: bytes) -> int:
        return status_of(self.ask(body))

    def track(self, key: str, kind: int, instance: int = 77) -> int:
        answer = self.ask(encode(TrackAddRequest(key, kind, instance)))
        assert len(answer) == 32
        return decode(TrackAddResponse, answer).handle if status_of(answer) == Status.OK else -status_of(answer)

    def names(self, prefix: str = "") -> list[str]:
        handle = decode(IterationResponse, self.ask(encode(IterationRequest(prefix)))).handle
        found: list[str] = []
        while True:
            answer = self.ask(encode(IterationNextRequest(handle)))
            assert len(answer) == 304
            if status_of(answer) == Status.NO_SECTIONS:
                assert self.status(encode(IterationFinalizeRequest(handle))) == Status.OK
                return found
            found.append(decode(IterationNextResponse, answer).key)

    def events(self) -> list[Notification]:
        return [decode_event(event) for event in self.node.host.take_events(self.client)]


@pytest.fixture
def node() -> Node:
    return Node(CmapEngine, 1, KEYS)


@pytest.fixture
def program(node: Node) -> Program:
    return Program(node)


# Keys.


def test_get_gives_the_value_filled_up_to_the_clients_buffer(program: Program) -> None:
    answer = program.ask(encode(GetRequest("totem.cluster_name", 64)))
    assert len(answer) == 104
    assert answer[24:47] == struct.pack("<QB7x", 7, ValueType.STRING) + b"ipcref\0"
    assert answer[47:] == bytes(57)


@pytest.mark.parametrize(
    ("key", "room", "status", "size"),
    [
        ("totem.cluster_name", 0, Status.OK, 40),
        ("totem.cluster_name", 7, Status.OK, 47),
        ("totem.cluster_name", 6, Status.INVALID_PARAM, 40),
        ("totem.cluster_name", 1 << 40, Status.INVALID_PARAM, 40),
        ("no.such", 16, Status.NOT_EXIST, 40),
    ],
)
def test_get_answers_by_room(program: Program, key: str, room: int, status: Status, size: int) -> None:
    answer = program.ask(encode(GetRequest(key, room)))
    assert (status_of(answer), len(answer)) == (status, size)
    if status == Status.OK:
        assert decode(GetResponse, answer)[:2] == (ValueType.STRING, 7)


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (encode(SetRequest("test.new", ValueType.UINT32, UINT32_9)), Status.OK),
        (encode(SetRequest("test.b", ValueType.STRING, b"text")), Status.OK),
        (encode(SetRequest("test.new", ValueType.UINT32, b"\1")), Status.INVALID_PARAM),
        (encode(SetRequest("test.new", ValueType.BINARY, bytes(16385))), Status.INVALID_PARAM),
        (encode(SetRequest("x", ValueType.UINT32, UINT32_9)), Status.NAME_TOO_LONG),
        (encode(SetRequest("with blank", ValueType.UINT32, UINT32_9)), Status.NAME_TOO_LONG),
        (encode(SetRequest("totem.version", ValueType.UINT32, UINT32_9)), Status.ACCESS),
        (encode(DeleteRequest("test.b")), Status.OK),
        (encode(DeleteRequest("no.such")), Status.NOT_EXIST),
        (encode(DeleteRequest("totem.version")), Status.ACCESS),
        (encode(AdjustRequest("test.b", -1)), Status.OK),
        (encode(AdjustRequest("test.a.x", 1)), Status.INVALID_PARAM),
        (encode(AdjustRequest("no.such", 1)), Status.NOT_EXIST),
    ],
)
def test_changes_are_answered_with_what_the_owner_of_the_map_says(program: Program, body: bytes, status: Status) -> None:
    answer = program.ask(body)
    assert (status_of(answer), answer[0], len(answer)) == (status, body[0], 24)


@pytest.mark.parametrize(
    "key",
    [
        "logging.logfile",
        "pload.start",
        "quorum.expected_votes",
        "resources.watchdog_device",
        "resources.system.memory_used.recovery",
        "resources.process.7.recovery",
        "runtime.force_gather",
        "totem.token",
        "uidgid.uid.1001",
    ],
)
def test_only_root_and_daemon_user_change_settings(key: str) -> None:
    body = encode(SetRequest(key, ValueType.STRING, b"reboot"))
    node = Node(CmapEngine, 1, KEYS)
    user = Program(node, uid=1000)
    assert [user.status(request) for request in (body, encode(SetRequest("own.key", ValueType.UINT8, b"\1")))] == [
        Status.ACCESS,
        Status.OK,
    ]
    assert Program(node).status(body) == Status.OK
    user.client.administrator = True
    assert user.status(body) == Status.OK
    open_to_all = Node(CmapEngine, 1, {**KEYS, "system.protect_settings": text("no")})
    assert Program(open_to_all, uid=1000).status(body) == Status.OK


def test_settings_are_neither_deleted_nor_adjusted_by_ordinary_users(node: Node) -> None:
    user = Program(node, uid=1000)
    for request in (DeleteRequest("totem.token"), AdjustRequest("totem.token", 1)):
        assert user.status(encode(request)) == Status.ACCESS
        assert Program(node).status(encode(request)) == Status.NOT_EXIST


def test_programs_of_every_user_may_report_their_health(node: Node) -> None:
    user = Program(node, uid=1000)
    for name, value in (("state", b"running"), ("recovery", b"quit\0"), ("recovery", b"restart")):
        assert user.status(encode(SetRequest(f"resources.process.7.{name}", ValueType.STRING, value))) == Status.OK
    assert user.status(encode(DeleteRequest("resources.process.7.recovery"))) == Status.OK


def test_a_change_is_answered_only_when_the_executive_has_answered(node: Node, program: Program) -> None:
    assert node.request(program.client, encode(SetRequest("test.b", ValueType.UINT32, UINT32_9))) == []
    node.host.apply_key_requests(node.engine)
    assert [status_of(answer) for answer in node.host.take_responses(program.client)] == [Status.OK]


def test_requests_behind_an_open_change_wait_for_it(node: Node, program: Program) -> None:
    node.request(program.client, encode(SetRequest("test.b", ValueType.UINT32, UINT32_9)))
    assert node.request(program.client, encode(GetRequest("test.b", 4))) == []
    assert node.request(program.client, encode(DeleteRequest("test.b"))) == []
    node.host.apply_key_requests(node.engine)
    answers = node.host.take_responses(program.client)
    assert [answer[0] for answer in answers] == [0, 2, 1]
    assert decode(GetResponse, answers[1]).value == UINT32_9


def test_another_client_is_not_held_up(node: Node, program: Program) -> None:
    node.request(program.client, encode(SetRequest("test.b", ValueType.UINT32, UINT32_9)))
    other = node.connect()
    assert len(node.request(other, encode(GetRequest("test.b", 4)))) == 1


def test_a_client_that_runs_far_ahead_of_its_answers_is_disconnected(node: Node, program: Program) -> None:
    for _ in range(REQUESTS_WAITING + 1):
        node.request(program.client, encode(DeleteRequest("test.b")))
    assert node.host.disconnected == []
    node.request(program.client, encode(DeleteRequest("test.b")))
    assert [client for client, _ in node.host.disconnected] == [program.client]


def test_the_answer_for_a_client_that_has_gone_is_forgotten(node: Node, program: Program) -> None:
    node.request(program.client, encode(SetRequest("test.b", ValueType.UINT32, UINT32_9)))
    node.request(program.client, encode(GetRequest("test.b", 4)))
    node.disconnect(program.client)
    node.host.apply_key_requests(node.engine)
    assert node.host.responses == []


@pytest.mark.parametrize("request_id", range(10))
def test_a_request_shorter_than_its_layout_gets_the_generic_error(program: Program, request_id: int) -> None:
    answer = program.ask(struct.pack("<i4xi4x", request_id, 16))
    assert (answer[:4], len(answer), status_of(answer)) == (bytes(4), 24, Status.INVALID_PARAM)


def test_a_set_that_announces_more_than_it_holds_gets_the_generic_error(program: Program) -> None:
    body = encode(SetRequest("test.b", ValueType.BINARY, b"1234"))[:-1]
    assert program.status(body) == Status.INVALID_PARAM


# Iterations.


def test_an_iteration_walks_a_plain_prefix_in_byte_order(program: Program) -> None:
    assert program.names() == ["test.a", "test.a.x", "test.b", "totem.cluster_name", "totem.version"]
    assert program.names("test.a") == ["test.a", "test.a.x"]
    assert program.names("none") == []


def test_an_iteration_tells_length_and_type(program: Program) -> None:
    handle = decode(IterationResponse, program.ask(encode(IterationRequest("totem.c")))).handle
    found = decode(IterationNextResponse, program.ask(encode(IterationNextRequest(handle))))
    assert found == ("totem.cluster_name", 7, ValueType.STRING)


def test_iteration_survives_concurrent_changes(node: Node, program: Program) -> None:
    handle = decode(IterationResponse, program.ask(encode(IterationRequest("test.")))).handle
    step = encode(IterationNextRequest(handle))
    assert decode(IterationNextResponse, program.ask(step)).key == "test.a"
    program.ask(encode(DeleteRequest("test.a")))
    program.ask(encode(DeleteRequest("test.a.x")))
    program.ask(encode(SetRequest("test.a.y", ValueType.UINT32, UINT32_9)))
    program.ask(encode(SetRequest("test.Z", ValueType.UINT32, UINT32_9)))
    assert decode(IterationNextResponse, program.ask(step)).key == "test.a.y"
    assert decode(IterationNextResponse, program.ask(step)).key == "test.b"
    assert [program.status(step) for _ in range(2)] == [Status.NO_SECTIONS] * 2
    program.ask(encode(SetRequest("test.c", ValueType.UINT32, UINT32_9)))
    assert decode(IterationNextResponse, program.ask(step)).key == "test.c"


def test_unknown_handles_are_bad(program: Program) -> None:
    next_answer = program.ask(encode(IterationNextRequest(99)))
    assert (status_of(next_answer), len(next_answer)) == (Status.BAD_HANDLE, 304)
    assert program.status(encode(IterationFinalizeRequest(99))) == Status.BAD_HANDLE
    track_answer = program.ask(encode(TrackDeleteRequest(99)))
    assert (status_of(track_answer), len(track_answer)) == (Status.BAD_HANDLE, 32)


def test_a_client_cannot_use_anothers_handles(node: Node, program: Program) -> None:
    handle = decode(IterationResponse, program.ask(encode(IterationRequest("")))).handle
    assert Program(node).status(encode(IterationNextRequest(handle))) == Status.BAD_HANDLE


def test_open_iterations_are_limited(program: Program) -> None:
    statuses = [program.status(encode(IterationRequest(""))) for _ in range(ITERATIONS_OF_ONE_CLIENT + 1)]
    assert statuses == [Status.OK] * ITERATIONS_OF_ONE_CLIENT + [Status.NO_RESOURCES]


# Trackers.


def test_a_notification_has_the_upstream_layout(program: Program) -> None:
    program.track("test.n", Track.ADD, 0x1122334455667788)
    program.ask(encode(SetRequest("test.n", ValueType.UINT32, uint32(7).data)))
    ((_, event),) = program.node.host.events
    assert len(event) == 340
    assert event[:40] == struct.pack("<i4xi4xi4xQQ", 9, 340, 1, 0x1122334455667788, 6)
    assert event[0x128:] == struct.pack("<i4xB7xB7xQQI", 4, 6, 0, 4, 0, 7)


def test_trackers_fire_by_kind_of_change(program: Program) -> None:
    for instance, kind in ((1, Track.ADD), (2, Track.MODIFY), (3, Track.DELETE)):
        program.track("test.n", kind, instance)
    program.ask(encode(SetRequest("test.n", ValueType.UINT32, UINT32_9)))
    program.ask(encode(SetRequest("test.n", ValueType.UINT32, UINT32_9)))
    program.ask(encode(AdjustRequest("test.n", 1)))
    program.ask(encode(DeleteRequest("test.n")))
    ten = uint32(10).data
    assert program.events() == [
        Notification(1, "test.n", Track.ADD, 6, UINT32_9, 0, b""),
        Notification(2, "test.n", Track.MODIFY, 6, ten, 6, UINT32_9),
        Notification(3, "test.n", Track.DELETE, 0, b"", 6, ten),
    ]


def test_the_most_specific_tracker_fires_first(program: Program) -> None:
    everything = Track.ADD | Track.MODIFY | Track.DELETE
    program.track("", everything | Track.PREFIX, 1)
    program.track("test.", everything | Track.PREFIX, 2)
    program.track("test.b", everything, 3)
    program.track("test.b", everything, 4)
    program.track("test.b", everything | Track.PREFIX, 5)
    program.track("test.", everything | Track.PREFIX, 6)
    program.track("", everything, 7)
    program.ask(encode(AdjustRequest("test.b", 1)))
    assert [event.instance for event in program.events()] == [4, 3, 5, 2, 6, 1]


def test_a_change_notifies_the_trackers_of_other_clients_too(node: Node, program: Program) -> None:
    other = Program(node)
    other.track("test.b", Track.MODIFY)
    program.ask(encode(AdjustRequest("test.b", 1)))
    assert len(other.events()) == 1


def test_track_delete_gives_the_clients_handle_back_and_ends_the_events(program: Program) -> None:
    handle = program.track("test.b", Track.MODIFY, 1234)
    answer = program.ask(encode(TrackDeleteRequest(handle)))
    assert decode(TrackDeleteResponse, answer).instance == 1234
    program.ask(encode(AdjustRequest("test.b", 1)))
    assert program.events() == []


def test_unknown_tracker_bits_are_invalid(program: Program) -> None:
    assert program.track("test.b", 16) == -Status.INVALID_PARAM


def test_trackers_of_one_client_are_limited(program: Program) -> None:
    for _ in range(TRACKERS_OF_ONE_CLIENT):
        assert program.track("test.b", Track.MODIFY) > 0
    assert program.track("test.b", Track.MODIFY) == -Status.NO_RESOURCES


def test_trackers_and_iterators_are_limited_per_user(node: Node) -> None:
    track = encode(TrackAddRequest("test.b", Track.MODIFY, 1))
    for body, most, of_one_user in (
        (track, TRACKERS_OF_ONE_CLIENT, TRACKERS_OF_ONE_USER),
        (encode(IterationRequest("")), ITERATIONS_OF_ONE_CLIENT, ITERATIONS_OF_ONE_USER),
    ):
        programs = [Program(node, uid=1000) for _ in range(of_one_user // most)]
        for program in programs:
            assert {program.status(body) for _ in range(most)} == {Status.OK}
        late, root, other = Program(node, uid=1000), Program(node), Program(node, uid=1001)
        assert [program.status(body) for program in (late, root, other)] == [Status.NO_RESOURCES, Status.OK, Status.OK]
        node.disconnect(programs[0].client)
        assert late.status(body) == Status.OK


def test_many_trackers_are_notified_in_batches(node: Node) -> None:
    crowd, setter, other = Program(node, uid=1000), Program(node, uid=1000), Program(node, uid=1001)
    for instance in range(TRACKERS_OF_ONE_CLIENT):
        crowd.track("test.big", 7, instance)
    other.track("test.big", 7)
    value = b"x" * 4096
    assert node.request(setter.client, encode(SetRequest("test.big", ValueType.BINARY, value))) == []
    node.host.apply_key_requests(node.engine)
    first = crowd.events()
    assert 0 < len(first) * len(value) <= 2 * TURN_BYTES
    assert len(other.events()) == 1, "other users' programs do not wait behind this one's"
    assert other.status(encode(GetRequest("test.b", 8))) == Status.OK
    while (told := crowd.events()) or CONTINUE in node.host.timers:
        first += told
        assert len(told) * len(value) <= 2 * TURN_BYTES
        if CONTINUE in node.host.timers:
            assert node.host.take_responses(setter.client) == []
            node.host.expire(node.engine, CONTINUE)
    assert [event.instance for event in first] == list(reversed(range(TRACKERS_OF_ONE_CLIENT)))
    assert {event.new_value for event in first} == {value}
    assert [status_of(answer) for answer in node.host.take_responses(setter.client)] == [Status.OK]


def test_a_user_with_too_many_unsent_notifications_is_disconnected(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corosyncd.engines.cmap.tracking.NOTIFICATIONS_OF_ONE_USER", 2 * TRACKERS_OF_ONE_CLIENT)
    crowd, other = Program(node, uid=1000), Program(node, uid=1001)
    for instance in range(TRACKERS_OF_ONE_CLIENT):
        crowd.track("test.big", 7, instance)
    other.track("test.big", 7)
    for number in range(4):
        node.host.change_keys([KeyOperation("set", "test.big", Value(ValueType.BINARY, b"%d" % number * 4096))])
    node.host.apply_key_requests(node.engine)
    assert {client for client, _reason in node.host.disconnected} == {crowd.client}


def test_a_client_that_goes_takes_its_trackers_along(node: Node, program: Program) -> None:
    program.track("test.b", Track.MODIFY)
    node.disconnect(program.client)
    Program(node).ask(encode(AdjustRequest("test.b", 1)))
    assert node.host.events == []


# The two maps.

STATISTICS = {"stats.srp.mcast_tx": uint64(5), "stats.ipcs.global.active": uint64(1), "stats.pg.msg_reserved": uint32(1)}


@pytest.fixture
def observer(node: Node) -> Program:
    """A program that looks at the statistics."""
    observer = Program(node)
    answer = observer.ask(encode(SetCurrentMapRequest(Map.STATS)))
    assert (status_of(answer), answer[0], len(answer)) == (Status.OK, 10, 24)
    return observer


def answered(program: Program, body: bytes, values: dict[str, Value] = STATISTICS) -> bytes:
    """A request that needs the statistics: nothing comes before they are there."""
    host = program.node.host
    assert program.node.request(program.client, body) == []
    program.node.engine.statistics(host.statistics_requests.pop(), values)
    (answer,) = host.take_responses(program.client)
    return answer


def refresh(node: Node, values: dict[str, Value]) -> None:
    """The next comparison of the statistics."""
    if not node.host.statistics_requests:
        (token,) = node.host.timers
        node.host.expire(node.engine, token)
    node.engine.statistics(node.host.statistics_requests.pop(), values)


def test_an_unknown_map_does_not_exist(program: Program) -> None:
    assert program.status(encode(SetCurrentMapRequest(2))) == Status.NOT_EXIST


def test_the_map_is_busy_while_an_iteration_or_a_tracker_is_open(program: Program) -> None:
    handle = decode(IterationResponse, program.ask(encode(IterationRequest("")))).handle
    assert program.status(encode(SetCurrentMapRequest(1))) == Status.BUSY
    program.ask(encode(IterationFinalizeRequest(handle)))
    tracker = program.track("test.b", Track.MODIFY)
    assert program.status(encode(SetCurrentMapRequest(1))) == Status.BUSY
    program.ask(encode(TrackDeleteRequest(tracker)))
    assert program.status(encode(SetCurrentMapRequest(1))) == Status.OK


def test_statistics_are_asked_for_and_answered_when_they_come(observer: Program) -> None:
    answer = answered(observer, encode(GetRequest("stats.srp.mcast_tx", 8)))
    assert decode(GetResponse, answer).value == uint64(5).data
    assert status_of(answered(observer, encode(GetRequest("totem.version", 8)))) == Status.NOT_EXIST


def test_an_iteration_over_statistics_is_a_snapshot(observer: Program) -> None:
    handle = decode(IterationResponse, answered(observer, encode(IterationRequest("stats.")))).handle
    step = encode(IterationNextRequest(handle))
    assert [decode(IterationNextResponse, observer.ask(step)).key for _ in STATISTICS] == sorted(STATISTICS)
    assert observer.status(step) == Status.NO_SECTIONS


def test_values_of_a_batch_come_from_its_snapshot(observer: Program) -> None:
    handle = decode(IterationResponse, answered(observer, encode(IterationRequest("stats.")))).handle
    rows = decode(BatchResponse, observer.ask(encode(BatchRequest(handle, b"\xff" * 8)))).rows
    assert unpack_rows(rows) == [(name, *value) for name, value in sorted(STATISTICS.items())]
    observer.node.engine.configuration_changed((), (1,), RingId(1, 4))
    assert decode(GetResponse, observer.ask(encode(GetRequest("stats.srp.mcast_tx", 8)))).value == uint64(5).data


def test_concurrent_statistics_reads_share_a_snapshot(node: Node) -> None:
    observers = [Program(node) for _ in range(4)]
    for observer in observers:
        observer.ask(encode(SetCurrentMapRequest(Map.STATS)))
        assert node.request(observer.client, encode(GetRequest("stats.srp.mcast_tx", 8))) == []
    for value, answered in ((5, observers[:1]), (6, observers[1:])):
        (token,) = node.host.statistics_requests
        node.host.statistics_requests.clear()
        node.engine.statistics(token, {"stats.srp.mcast_tx": uint64(value)})
        answers = {
            decode(GetResponse, answer).value for program in answered for answer in node.host.take_responses(program.client)
        }
        assert answers == {uint64(value).data}
        assert node.host.responses == []
    assert node.host.statistics_requests == []


@pytest.mark.parametrize("key", ["stats.srp.mcast_tx", "stats.knet.node2.link0.tx_total_packets"])
def test_a_read_asks_only_for_its_key(node, key, monkeypatch):
    prefixes = []
    monkeypatch.setattr(node.host, "request_statistics", lambda token, prefix="": prefixes.append(prefix))
    reader = Program(node)
    reader.ask(encode(SetCurrentMapRequest(Map.STATS)))
    node.request(reader.client, encode(GetRequest(key, 8)))
    assert prefixes == [key + WITH_SIBLINGS]


def test_iterations_over_statistics_of_one_user_are_few(node: Node) -> None:
    observer = Program(node, uid=1000)
    observer.ask(encode(SetCurrentMapRequest(Map.STATS)))
    body = encode(IterationRequest(""))
    statuses = [status_of(answered(observer, body)) for _ in range(SNAPSHOTS_OF_ONE_USER + 1)]
    assert statuses == [Status.OK] * SNAPSHOTS_OF_ONE_USER + [Status.NO_RESOURCES]


@pytest.mark.parametrize("what", ["totem", "knet", "ipc", "schedmiss", "all"])
def test_statistics_can_be_cleared(observer: Program, what: str) -> None:
    assert observer.status(encode(SetRequest(f"stats.clear.{what}", ValueType.UINT8, b"\1"))) == Status.OK
    assert observer.node.host.cleared == [what]


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (encode(SetRequest("stats.clear.moon", ValueType.UINT8, b"\1")), Status.NOT_SUPPORTED),
        (encode(SetRequest("stats.srp.mcast_tx", ValueType.UINT8, b"\1")), Status.ACCESS),
        (encode(SetRequest("test.b", ValueType.UINT8, b"\1")), Status.ACCESS),
        (encode(DeleteRequest("stats.srp.mcast_tx")), Status.ACCESS),
        (encode(DeleteRequest("stats.clear.all")), Status.NOT_SUPPORTED),
        (encode(AdjustRequest("stats.srp.mcast_tx", 1)), Status.ACCESS),
    ],
)
def test_statistics_cannot_be_changed(observer: Program, body: bytes, status: Status) -> None:
    assert observer.status(body) == status
    assert (observer.node.host.cleared, observer.node.host.key_requests) == ([], [])


def test_a_prefix_of_statistics_is_tracked_for_keys_that_come_and_go(observer: Program) -> None:
    both = Track.ADD | Track.DELETE | Track.PREFIX
    assert observer.track("stats.totem.", Track.ADD | Track.PREFIX) == -Status.NOT_SUPPORTED
    assert observer.track("stats.totem.", both | Track.MODIFY, 5) > 0
    refresh(observer.node, {**STATISTICS, "stats.totem.counter": uint64(1)})
    assert observer.events() == []
    refresh(observer.node, {**STATISTICS, "stats.totem.more": uint32(1), "stats.totem.counter": uint64(2)})
    refresh(observer.node, {**STATISTICS, "stats.totem.counter": uint64(1)})
    assert [(event.instance, event.key, event.event) for event in observer.events()] == [
        (5, "stats.totem.more", Track.ADD),
        (5, "stats.totem.more", Track.DELETE),
    ]


def test_trackers_of_links_and_connections_need_a_whole_snapshot_only_when_a_link_changes(observer: Program) -> None:
    def poll(values):
        """Let an interval pass, and return how many whole snapshots it took."""
        host, tokens = observer.node.host, []
        refresh(observer.node, values)
        while host.statistics_requests:
            tokens.append(host.statistics_requests.pop())
            observer.node.engine.statistics(tokens[-1], values)
        return len(tokens)

    first, second = (f"stats.knet.node2.link{number}.connected" for number in (0, 1))
    values, both = {**STATISTICS, first: uint32(1)}, Track.ADD | Track.DELETE | Track.PREFIX
    for name, flags in (("stats.ipcs.", both), ("stats.knet.", both), (first, Track.MODIFY)):
        observer.track(name, flags)
    assert [poll(values), poll(values)] == [0, 0]
    values = values | {first: uint32(0), second: uint32(1)}
    assert [poll(values), poll(values)] == [1, 0]
    assert [(event.key, event.event) for event in observer.events()] == [(first, Track.MODIFY), (second, Track.ADD)]
    values = values | {"stats.srp.mcast_tx": uint64(6)}
    observer.track("stats.srp.mcast_tx", Track.MODIFY)
    poll(values)
    assert observer.events() == [], "that change is older than its tracker"
    poll(values | {"stats.srp.mcast_tx": uint64(7)})
    assert [event.new_value for event in observer.events()] == [uint64(7).data]


def test_a_program_that_ends_before_the_next_snapshot_is_announced_once(observer: Program) -> None:
    sent, procname = "stats.ipcs.service2.9.0x1.sent", "stats.ipcs.service2.9.0x1.procname"
    observer.track("stats.ipcs.", Track.ADD | Track.DELETE | Track.PREFIX, 5)
    refresh(observer.node, STATISTICS)
    engine = observer.node.engine
    engine.connection_changed(True, {sent: uint32(0), procname: text("short")})
    refresh(observer.node, {**STATISTICS, sent: uint32(1), procname: text("short")})
    engine.connection_changed(False, {sent: uint32(2), procname: text("short")})
    refresh(observer.node, STATISTICS)
    nothing, name = Value(0, b""), text("short")
    assert observer.events() == [
        Notification(5, sent, Track.ADD, *uint32(0), *nothing),
        Notification(5, procname, Track.ADD, *name, *nothing),
        Notification(5, sent, Track.DELETE, *nothing, *uint32(2)),
        Notification(5, procname, Track.DELETE, *nothing, *name),
    ]


def test_a_statistic_of_one_connection_is_compared_as_others_are(observer: Program) -> None:
    sent = "stats.ipcs.service2.9.0x1.sent"
    observer.track(sent, Track.MODIFY, 6)
    refresh(observer.node, {**STATISTICS, sent: uint32(1)})
    refresh(observer.node, {**STATISTICS, sent: uint32(2)})
    assert [(event.key, event.event, event.new_value) for event in observer.events()] == [(sent, Track.MODIFY, uint32(2).data)]


def test_a_single_statistic_is_compared_every_second_and_a_half(observer: Program) -> None:
    observer.track("stats.srp.mcast_tx", Track.MODIFY, 6)
    refresh(observer.node, STATISTICS)
    before = observer.node.host.clock
    refresh(observer.node, {**STATISTICS, "stats.srp.mcast_tx": uint64(6)})
    assert observer.node.host.clock - before == 1.5
    six = uint64(6).data
    assert observer.events() == [Notification(6, "stats.srp.mcast_tx", Track.MODIFY, 8, six, 8, six)]


def test_statistics_are_not_asked_for_when_nobody_tracks_them(observer: Program) -> None:
    handle = observer.track("stats.srp.mcast_tx", Track.MODIFY)
    refresh(observer.node, STATISTICS)
    observer.ask(encode(TrackDeleteRequest(handle)))
    refresh(observer.node, STATISTICS)
    assert observer.node.host.timers == {}


def test_a_change_of_the_map_does_not_reach_trackers_of_statistics(node: Node, observer: Program) -> None:
    observer.track("test.b", Track.MODIFY)
    Program(node).ask(encode(AdjustRequest("test.b", 1)))
    assert observer.events() == []


@pytest.fixture
def reader(node):
    """A client of the statistics."""
    client = Program(node)
    client.ask(encode(SetCurrentMapRequest(Map.STATS)))
    return client


MANY_STATISTICS = {f"stats.test.{number}": uint64(number) for number in range(200)}


def needs_snapshot(reader, request):
    """Send a request, and supply a snapshot if the engine asks for one."""
    node = reader.node
    if node.request(reader.client, encode(request)):
        return False
    node.engine.statistics(node.host.statistics_requests.pop(), MANY_STATISTICS)
    assert len(node.host.take_responses(reader.client)) == 1
    return True


def test_listing_statistics_takes_one_snapshot_however_long_it_lasts(node, reader):
    assert needs_snapshot(reader, IterationRequest(""))
    for _ in MANY_STATISTICS:
        key = decode(IterationNextResponse, reader.ask(encode(IterationNextRequest(1)))).key
        node.host.clock += 0.5
        assert decode(GetResponse, reader.ask(encode(GetRequest(key, 8)))).value == MANY_STATISTICS[key].data
    node.host.clock += 1.0
    assert needs_snapshot(reader, GetRequest(key, 8))


def test_a_membership_change_ends_the_reuse_of_a_snapshot(node, reader):
    assert [needs_snapshot(reader, GetRequest("stats.test.1", 8)) for _ in range(2)] == [True, False]
    node.engine.configuration_changed((1,), (1,), RingId(1, 8))
    assert needs_snapshot(reader, GetRequest("stats.test.1", 8))


def test_reads_share_a_snapshot_until_it_expires_or_is_cleared(node, reader):
    assert sum(needs_snapshot(reader, GetRequest(key, 8)) for key in MANY_STATISTICS) == 1
    node.host.clock += 0.1
    assert needs_snapshot(reader, GetRequest("stats.test.1", 8))
    assert reader.status(encode(SetRequest("stats.clear.all", ValueType.UINT32, UINT32_9))) == Status.OK
    assert needs_snapshot(reader, GetRequest("stats.test.1", 8))


def test_a_read_does_not_displace_the_reply_to_another(node, reader):
    needs_snapshot(reader, GetRequest("stats.test.1", 8))
    assert not node.request(reader.client, encode(GetRequest("stats.other.1", 8)))
    node.engine.statistics(node.host.statistics_requests.pop(), {"stats.other.1": uint64(1)})
    node.host.take_responses(reader.client)
    assert not any(needs_snapshot(reader, GetRequest(key, 8)) for key in ("stats.test.2", "stats.other.1"))


def test_a_read_is_never_older_than_another_clients_listing(node, reader):
    needs_snapshot(reader, GetRequest("stats.test.1", 8))
    lister = Program(node)
    lister.ask(encode(SetCurrentMapRequest(Map.STATS)))
    assert needs_snapshot(lister, IterationRequest(""))
    assert needs_snapshot(reader, GetRequest("stats.test.1", 8))
