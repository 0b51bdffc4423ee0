"""Sending records to the log process: they are filtered, never block, and are counted when dropped."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from corosyncd.log.levels import Priority
from corosyncd.log.producer import Channel
from corosyncd.log.rate_limit import MAXIMUM_SUBJECTS, RateLimit
from corosyncd.log.records import Message, Record, pack, parse
from corosyncd.log.settings import Settings, SubsystemSettings

Pair = tuple[socket.socket, socket.socket]


@pytest.fixture
def pair() -> Iterator[Pair]:
    own, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    other.setblocking(False)
    yield own, other
    own.close()
    other.close()


def received(sock: socket.socket) -> list[Message]:
    found = []
    while True:
        try:
            found.append(parse(sock.recv(1 << 18)))
        except BlockingIOError:
            return found


def records(sock: socket.socket) -> list[tuple[str, int, str]]:
    return [(item.subsystem, item.priority, item.text) for item in received(sock) if isinstance(item, Record)]


def test_every_upstream_priority_has_its_word(pair: Pair) -> None:
    trace = Settings(base=SubsystemSettings(debug=Priority.TRACE))
    channel = Channel(pair[0], trace)
    for word in ("emerg", "alert", "crit", "error", "warning", "notice", "info", "debug", "trace"):
        channel.logger.log(word, "", subsystem="TOTEM", message=word)
    items = received(pair[1])
    assert items[0] == trace
    assert [(item.priority, item.text) for item in items[1:] if isinstance(item, Record)] == [
        (priority, priority.name.lower()) for priority in Priority
    ]


def test_what_no_target_takes_is_not_sent(pair: Pair) -> None:
    settings = Settings(
        base=SubsystemSettings(syslog_priority=Priority.WARNING, logfile_priority=Priority.ERROR),
        subsystems={"TOTEM": SubsystemSettings(debug=Priority.DEBUG)},
    )
    channel = Channel(pair[0], settings)
    for subsystem in ("TOTEM", "CPG"):
        channel.logger.log("warning", "", subsystem=subsystem, message="w")
        channel.logger.log("debug", "", subsystem=subsystem, message="d")
        channel.logger.log("trace", "", subsystem=subsystem, message="t")
    assert records(pair[1]) == [("TOTEM", 4, "w"), ("TOTEM", 7, "d"), ("CPG", 4, "w")]


def test_without_a_target_nothing_is_sent_at_all(pair: Pair) -> None:
    channel = Channel(pair[0], Settings(to_stderr=False, to_syslog=False))
    channel.logger.log("emerg", "", message="x")
    assert records(pair[1]) == []


def test_new_settings_hold_at_once(pair: Pair) -> None:
    channel = Channel(pair[0], Settings())
    channel.logger.log("debug", "", subsystem="QB", message="before")
    debug = Settings(subsystems={"QB": SubsystemSettings(debug=Priority.DEBUG)})
    channel.apply(debug)
    channel.logger.log("debug", "", subsystem="QB", message="after")
    items = received(pair[1])
    assert items[:2] == [Settings(), debug]
    assert [item.text for item in items[2:] if isinstance(item, Record)] == ["after"]


def test_a_full_socket_never_blocks_and_the_lost_records_are_counted_and_told(pair: Pair) -> None:
    channel = Channel(pair[0], Settings())
    sent = 0
    while not channel.dropped:
        channel.logger.log("info", "", message="x" * 1000)
        sent += 1
    for _ in range(4):
        channel.logger.log("info", "", message="lost")
    assert channel.dropped == 5
    assert len(records(pair[1])) == sent - 1
    channel.logger.log("info", "", message="again")
    assert records(pair[1]) == [
        ("MAIN", 4, "5 log records were dropped: the log process did not keep up"),
        ("MAIN", 6, "again"),
    ]
    assert channel.dropped == 0


def test_settings_wait_for_room_instead_of_being_lost(pair: Pair) -> None:
    channel = Channel(pair[0], Settings())
    while not channel.dropped:
        channel.logger.log("info", "", message="x" * 1000)
    channel.apply(Settings(timestamp="on"))
    channel.apply(Settings(timestamp="off"))
    assert not channel.flush()
    received(pair[1])
    assert channel.flush()
    items = received(pair[1])
    assert items[0] == Settings(timestamp="off")
    assert len(items) == 2


def test_a_log_process_that_is_gone_costs_records_only(pair: Pair) -> None:
    channel = Channel(pair[0], Settings())
    pair[1].close()
    channel.logger.log("error", "", message="x")
    assert channel.dropped == 1


def test_the_callers_place_travels_only_where_it_is_wanted(pair: Pair) -> None:
    channel = Channel(pair[0], Settings(fileline=True))
    channel.logger.log("info", "", message="here")
    channel.apply(Settings())
    channel.logger.log("info", "", message="here")
    items = [item for item in received(pair[1]) if isinstance(item, Record)]
    assert items[0].where is not None
    assert items[0].where[:2] == ("test_producer.py", "test_the_callers_place_travels_only_where_it_is_wanted")
    assert items[1].where is None


def test_a_word_that_is_no_priority_counts_as_an_error(pair: Pair) -> None:
    channel = Channel(pair[0], Settings())
    channel.logger.log("loud", "", message="x")
    assert records(pair[1]) == [("MAIN", 3, "x")]


def test_records_survive_the_way_with_their_texts_cut() -> None:
    item = parse(pack(Record(1, 2.5, "QB", 6, "te\udcffxt" + "x" * 20000, dropped=3)))
    assert isinstance(item, Record)
    assert (len(item.text), item.text[:5], item.dropped) == (16384, "te\udcffxt", 3)


@pytest.mark.parametrize(
    "datagram", [b"", b"\xc1", b"\x93\x01\x02\x03", pack(Settings())[:1], b"\x92\x00\x91\x01", b"\x92\x01\xc0"]
)
def test_datagrams_of_another_form_are_refused(datagram: bytes) -> None:
    with pytest.raises(ValueError):
        parse(datagram)


def test_a_repeated_warning_is_let_through_in_bursts_with_the_number_left_out() -> None:
    limit = RateLimit(burst=2, interval=10.0)
    assert [limit.admit("a", now) for now in (0.0, 1.0, 2.0, 9.9)] == [0, 0, None, None]
    assert limit.admit("b", 3.0) == 0
    assert limit.admit("a", 10.0) == 2
    assert limit.admit("a", 11.0) == 0


def test_the_number_of_subjects_is_limited() -> None:
    limit = RateLimit(burst=1)
    for number in range(MAXIMUM_SUBJECTS + 1):
        limit.admit(str(number), 0.0)
    assert limit.admit(str(MAXIMUM_SUBJECTS), 0.0) is None
    assert limit.admit("0", 0.0) == 0
