"""The engine's end of the link: replies to the executive, validation of requests, and updates of replicated state."""

from __future__ import annotations

import struct
from dataclasses import replace
from typing import Any

import pytest

from coroipc.errors import Status
from corosyncd.engines.engine import (
    Client,
    Description,
    KeyChange,
    KeyOperation,
    MulticastClass,
)
from corosyncd.engines.forwarding import EVENTS_AT_ONCE
from corosyncd.engines.host import CONFIRMATION_BYTES, CONFIRMATION_INTERVAL
from corosyncd.icmap.values import NO_VALUE, Value, text, uint8, uint64
from corosyncd.link.frames import Frame
from corosyncd.link.messages import (
    SNAPSHOT_CONTINUES,
    AdmissionClosed,
    Alive,
    ChangeKeys,
    ClearStatistics,
    ConfigurationChanged,
    Consumed,
    Credit,
    Deliver,
    Hello,
    KeysChanged,
    KeysConfirmed,
    KeysResult,
    Multicast,
    Ping,
    Pong,
    QuorumChanged,
    QuorumConfirmed,
    Ready,
    Refused,
    RequestStatistics,
    SaveState,
    SetQuorate,
    Statistics,
    Stop,
    Stopped,
    SyncAbort,
    SyncActivate,
    SyncActivated,
    SyncComplete,
    SyncProcess,
    SyncProcessDone,
)
from corosyncd.totem.events import NO_RING, RingId
from tests.unit.engines.host_bench import CLIENT, RING, Bench, ToyEngine

ONE = uint8(1)


def key(name: str, value: Value = ONE, event: int = 4) -> KeyChange:
    return KeyChange(event, name, value, NO_VALUE)


def request(number: int, tail: bytes = b"") -> bytes:
    return struct.pack("=i4xi4x", number, 16 + len(tail)) + tail


def test_hello_names_everything_and_asks_for_the_access_keys_too() -> None:
    bench = Bench()
    bench.host.hello()
    (frame,) = bench.said()
    (hello,) = frame.messages
    assert isinstance(hello, Hello)
    assert (hello.service_id, hello.functions) == (9, 3)
    assert hello.tracked == ("toy.", "uidgid.")


def test_the_engine_starts_with_the_last_part_of_the_snapshot() -> None:
    bench = Bench()
    assert bench.answers(KeysChanged(SNAPSHOT_CONTINUES, [key("toy.b")])) == []
    assert bench.answers(KeysChanged(0, [key("toy.a", text("x"))])) == [Ready]
    assert bench.engine.told == ["start"]
    assert [name for name, _ in bench.host.calls.keys("toy.")] == ["toy.a", "toy.b"]


class LazyEngine(ToyEngine):
    description = replace(ToyEngine.description, confirms_lazily=True)


DELIVERY = Deliver([(2, 0, bytes(20))])


def test_an_engine_confirms_each_delivery_unless_it_is_lazy() -> None:
    assert Bench().run().answers(DELIVERY, DELIVERY) == [Consumed, Consumed]


def test_lazy_engine_batches_later_acknowledgements() -> None:
    bench = Bench(LazyEngine).run()
    assert bench.send(DELIVERY, DELIVERY, DELIVERY) == [Frame(RING, [Consumed(20)])]
    assert bench.host.next_timer() == CONFIRMATION_INTERVAL
    bench.host.at(CONFIRMATION_INTERVAL)
    bench.host.handle_timer()
    assert bench.said() == [Frame(RING, [Consumed(40)])]
    assert bench.host.next_timer() is None


def test_lazy_engine_acknowledges_bursts_and_sync_promptly() -> None:
    bench = Bench(LazyEngine).run()
    assert bench.answers(DELIVERY, Deliver([(2, 0, bytes(CONFIRMATION_BYTES))]), DELIVERY) == [Consumed, Consumed]
    assert bench.answers(ConfigurationChanged((1,), (1,)), DELIVERY) == [Consumed, AdmissionClosed, Consumed]


def test_an_engine_that_refuses_the_configuration_says_why() -> None:
    (frame,) = Bench().send(KeysChanged(0, [key("toy.refuse")]))
    assert frame.messages == [Refused("toy.refuse is set")]


def test_key_changes_are_applied_before_acknowledgement() -> None:
    bench = Bench().run()
    frames = bench.send(KeysChanged(5, [key("toy.a"), key("uidgid.uid.1000")]), KeysChanged(0, [key("toy.b")]))
    assert frames[0].messages == [KeysConfirmed(5)]
    assert bench.engine.told == [[(4, "toy.a")], [(4, "toy.b")]]
    assert bench.host.allowed(1000, 1000)
    bench.send(KeysChanged(0, [KeyChange(1, "uidgid.uid.1000", NO_VALUE, ONE)]))
    assert not bench.host.allowed(1000, 1000)


def test_a_key_with_the_type_of_no_value_is_there_until_it_is_deleted() -> None:
    bench = Bench().run()
    bench.send(KeysChanged(0, [key("toy.a", NO_VALUE)]))
    assert bench.host.calls.key("toy.a") == NO_VALUE
    assert list(bench.host.calls.keys("toy.")) == [("toy.a", NO_VALUE)]
    bench.send(KeysChanged(0, [key("toy.a", NO_VALUE, event=1)]))
    assert bench.host.calls.key("toy.a") is None


@pytest.mark.parametrize(
    ("name", "value", "allowed"),
    [
        ("uidgid.uid.5", uint8(1), True),
        ("uidgid.config.uid.5", uint8(1), True),
        ("uidgid.gid.6", uint8(1), True),
        ("uidgid.config.gid.6", uint8(1), True),
        ("uidgid.uid.6", uint8(1), False),
        ("uidgid.uid.5", uint8(0), False),
        ("uidgid.uid.5", text("1"), False),
    ],
)
def test_only_a_u8_of_one_under_the_right_name_lets_a_user_in(name: str, value: Any, allowed: bool) -> None:
    bench = Bench().run()
    bench.send(KeysChanged(0, [key(name, value)]))
    assert bench.host.allowed(5, 6) is allowed


def test_a_sync_round_is_answered_word_by_word_with_its_ring_id() -> None:
    bench = Bench().run()
    bench.ring_id = RingId(1, 8)
    frames = bench.send(ConfigurationChanged((1,), (1, 3)))
    assert frames == [(RingId(1, 8), [AdmissionClosed()])]
    assert bench.engine.told == [("configuration", (1,), (1, 3), RingId(1, 8))]
    assert bench.host.calls.in_sync
    (frame,) = bench.send(SyncProcess())
    assert frame.messages == [
        Multicast(MulticastClass.SYNC, [struct.pack("<i4xi4x", 9 << 16, 25) + b"sync data"]),
        SyncProcessDone(),
    ]
    assert bench.answers(SyncActivate()) == [SyncActivated]
    bench.send(SyncComplete())
    assert not bench.host.calls.in_sync
    assert bench.programs.admission[-2:] == [2, 0]


def test_an_open_step_is_done_when_the_engine_says_so_and_not_after_an_abort() -> None:
    bench = Bench().run()
    bench.engine.step_result = bench.engine.activate_result = False
    bench.send(ConfigurationChanged((1,), (1,)))
    assert bench.answers(SyncProcess()) == [Multicast]
    bench.host.calls.sync_process_done()
    bench.host.calls.sync_process_done()
    assert [frame.messages for frame in bench.said()] == [[SyncProcessDone()]]
    assert bench.answers(SyncActivate()) == []
    bench.send(SyncAbort())
    bench.host.calls.sync_activated()
    assert bench.said() == []
    assert bench.engine.told[-1] == "abort"


def test_an_engine_in_an_open_step_is_alive_and_says_so_behind_all_that_came_before() -> None:
    bench = Bench().run()
    bench.engine.step_result = False
    bench.send(ConfigurationChanged((1,), (1,)))
    asked = SyncProcess(), Deliver([(1, 0, b"data")]), Alive()
    assert bench.answers(*asked) == [Multicast, Consumed, Alive]


def test_sync_multicasts_outside_the_step_are_dropped_and_counted() -> None:
    bench = Bench().run()
    bench.host.calls.multicast(0, [b"late"], MulticastClass.SYNC)
    assert bench.said() == []
    assert bench.host.calls.rejected_sync_messages == 1


def test_deliveries_are_handed_on_in_order_and_confirmed_in_bytes() -> None:
    bench = Bench().run()
    frames = bench.send(Deliver([(1, 0, b"abc"), (2, 1, b"de")]), Deliver([(1, 2, b"f")]))
    assert bench.engine.told == [(1, 0, b"abc"), (2, 1, b"de"), (1, 2, b"f")]
    assert frames[0].messages == [Consumed(5), Consumed(1)]


@pytest.mark.extensive
def test_large_batch_is_acknowledged_in_parts() -> None:
    bench = Bench().run()
    bench.engine.events_of_a_message = EVENTS_AT_ONCE // 2 + 1
    written: list[tuple[int, list[Any]]] = []

    def write() -> None:
        written.append((bench.programs.events, [message for frame in bench.said() for message in frame.messages]))

    bench.host.write = write
    (frame,) = bench.send(Deliver([(1, 0, b"x")] * 5))
    assert written == [(count, [Consumed(2)]) for count in (EVENTS_AT_ONCE + 2, 2 * EVENTS_AT_ONCE + 4)]
    assert frame.messages == [Consumed(1)]


def test_undecodable_messages_are_counted_by_reason_and_the_rest_is_delivered() -> None:
    bench = Bench().run()
    bench.send(Deliver([(1, 0, b"short"), (1, 0, b"good"), (1, 1, b"bad one"), (1, 3, b"x")]))
    assert bench.engine.told == [(1, 0, b"good")]
    assert bench.host.decode_errors.counts == {"short_0": 1, "malformed_1": 1, "unknown_function": 1}


def test_undecodable_messages_are_counted_by_reason() -> None:
    bench = Bench().run()
    for number in range(5):
        bench.send(Deliver([(3, 0, b"bad %d" % number)]))
    assert bench.host.decode_errors.counts == {"malformed_0": 5}
    (line,) = [text for level, text in bench.lines if level == "warning"]
    assert "node 3" in line
    assert "function 0: bad 0" in line
    (frame,) = bench.send(RequestStatistics(12))
    values = frame.messages[0].values
    assert values["stats.services.toy.undecodable"] == values["stats.services.toy.undecodable.malformed_0"] == uint64(5)


def test_a_failure_while_applying_is_the_engines_death() -> None:
    with pytest.raises(KeyError):
        Bench().run().send(Deliver([(1, 0, b"bug")]))


def test_a_request_out_of_range_is_answered_invalid_parameter_with_id_0() -> None:
    bench = Bench().run()
    for number in (-3, 4, 2**31 - 1):
        assert bench.host.serve(CLIENT, request(number))
    assert bench.programs.responses == [struct.pack("=i4xi4xi4x", 0, 24, Status.INVALID_PARAM)] * 3
    assert bench.programs.refusals == [Status.INVALID_PARAM] * 3


@pytest.mark.parametrize("number", [0, 1, 99], ids=["local", "flow-controlled", "invalid"])
def test_no_reply_is_given_until_a_silent_executive_has_answered_one_ping(number):
    bench = Bench().run()
    bench.host.at(0.25)
    assert not bench.host.serve(CLIENT, request(number))
    bench.host.at(60.0)
    assert not bench.host.serve(CLIENT, request(number))
    assert [message for frame in bench.said() for message in frame.messages] == [Ping()]
    assert (bench.programs.responses, bench.programs.resumes) == ([], 0)
    bench.send(Pong())
    assert bench.programs.resumes == 1
    assert bench.host.serve(CLIENT, request(number))


def test_a_stream_of_requests_pings_ahead_and_never_waits():
    bench = Bench().run()
    pings = 0
    for step in range(100):
        bench.host.at(step * 0.05)
        assert bench.host.serve(CLIENT, request(0))
        if any(Ping() in frame.messages for frame in bench.said()):
            pings += 1
            bench.send(Pong())
    assert pings == 33


def test_a_multicast_has_no_reply_and_does_not_wait_for_a_ping():
    bench = Bench().run()
    bench.host.at(60.0)
    assert bench.host.serve(CLIENT, request(2, b"m"))
    assert not any(Ping() in frame.messages for frame in bench.said())


def test_ring_requests_get_try_again_during_sync() -> None:
    bench = Bench().run()
    bench.send(ConfigurationChanged((1,), (1,)))
    assert bench.host.serve(CLIENT, request(1))
    assert bench.host.serve(CLIENT, request(0))
    assert bench.programs.responses == [struct.pack("=i4xi4xi4x", 0, 24, Status.TRY_AGAIN), b"served"]
    assert bench.programs.refusals == [Status.TRY_AGAIN]


def test_an_unanswered_multicast_waits_for_the_round_and_for_room_and_is_never_lost() -> None:
    bench = Bench().run(credit=4000)
    bench.send(ConfigurationChanged((1,), (1,)))
    assert not bench.host.serve(CLIENT, request(2, b"m"))
    bench.send(SyncComplete())
    assert bench.host.serve(CLIENT, request(2, bytes(2940)))
    assert not bench.host.serve(CLIENT, request(2, b"m"))
    bench.programs.admission.clear()
    bench.send(Credit(3000))
    assert bench.programs.admission == [0]
    assert bench.host.serve(CLIENT, request(2, b"m"))


def test_the_flow_word_is_2_when_room_runs_short_and_0_when_half_is_back() -> None:
    bench = Bench().run(credit=100_000)
    bench.programs.admission.clear()
    assert bench.host.serve(CLIENT, request(2, bytes(70_000)))
    assert bench.programs.admission == []
    assert bench.host.serve(CLIENT, request(2, bytes(10_000)))
    assert bench.programs.admission == [2]
    bench.send(Credit(20_000))
    assert bench.programs.admission[-1] == 2
    bench.send(Credit(20_000))
    assert bench.programs.admission[-1] == 0


def test_an_engine_open_during_sync_keeps_reading() -> None:
    class Open(ToyEngine):
        description = Description("open", 10, "corosync_open", "open", requests=1, serves_during_sync=True)

    bench = Bench(Open).run()
    bench.programs.admission.clear()
    bench.send(ConfigurationChanged((1,), (1,)))
    assert 2 not in bench.programs.admission
    assert bench.host.serve(CLIENT, request(0))
    assert bench.programs.responses == [b"served"]


def test_a_handler_that_fails_costs_its_client_only() -> None:
    bench = Bench().run()
    assert bench.host.serve(CLIENT, request(0, b"fail"))
    assert bench.programs.disconnected == [(4711, "request 0 failed")]
    assert "RuntimeError: a bug in a handler" in bench.lines[0][1]


def test_a_request_without_a_whole_header_costs_its_client() -> None:
    bench = Bench().run()
    assert bench.host.serve(CLIENT, b"\0" * 15)
    assert bench.programs.disconnected[0][0] == 4711


def test_programs_may_connect_after_the_first_complete_round() -> None:
    bench = Bench()
    bench.send(KeysChanged(0, []), ConfigurationChanged((), (1,)))
    assert bench.programs.accepting == []
    bench.send(SyncComplete())
    assert bench.programs.accepting == [True]


def test_answers_find_the_token_that_asked() -> None:
    bench = Bench().run()
    bench.host.calls.change_keys([KeyOperation("set", "toy.a", uint8(3))], token=("any", 1))
    bench.host.calls.change_keys([KeyOperation("delete", "toy.b", NO_VALUE, 0, False)])
    (frame,) = bench.said()
    number = frame.messages[0].token
    assert frame.messages[0].operations == [KeyOperation("set", "toy.a", uint8(3))]
    assert frame.messages[1] == ChangeKeys(None, [KeyOperation("delete", "toy.b", NO_VALUE, 0, False)])
    bench.send(KeysResult(number, (1,)))
    assert bench.engine.told == [("result", ("any", 1), [1])]


def test_quorum_decision_is_notified_then_acknowledged() -> None:
    bench = Bench().run()
    assert bench.answers(QuorumChanged(True, (1, 2), 3)) == [QuorumConfirmed]
    assert bench.engine.told == [("quorum", True, (1, 2), RING)]
    bench.host.calls.set_quorate(True, (1, 2), NO_RING)
    bench.host.calls.save_state(b"blob")
    assert [(frame.ring_id, frame.messages) for frame in bench.said()] == [
        (NO_RING, [SetQuorate(True, (1, 2))]),
        (RING, [SaveState(b"blob")]),
    ]


def test_timers_expire_in_order_and_a_token_has_only_one() -> None:
    bench = Bench().run()
    bench.host.at(10.0)
    for seconds, token in ((3.0, "late"), (1.0, "first"), (2.0, "gone"), (5.0, "first")):
        bench.host.calls.after(seconds, token)
    bench.host.calls.cancel("gone")
    assert bench.host.next_timer() == 13.0
    bench.host.at(15.0)
    bench.host.handle_timer()
    assert bench.engine.told == [("timer", "late"), ("timer", "first")]
    assert bench.host.next_timer() is None


def test_stop_closes_the_clients_hands_over_the_leaves_and_says_stopped_last() -> None:
    bench = Bench().run()
    bench.programs.clients = [CLIENT, Client(8, 1, 0, 0)]
    (frame,) = bench.send(Stop())
    assert [body[16:] for body in frame.messages[0].bodies] == [b"left", b"left", b"final messages"]
    assert frame.messages[-1] == Stopped()
    bench.send(ConfigurationChanged((1,), (1,)), SyncComplete())
    assert bench.programs.accepting[-1] is False


def test_counters_are_given_and_cleared_on_request() -> None:
    bench = Bench().run()
    bench.host.calls.rejected_sync_messages = 3
    (frame,) = bench.send(RequestStatistics(12))
    own = {"stats.services.toy.undecodable": uint64(0), "stats.services.toy.rejected_sync_messages": uint64(3)}
    assert frame.messages == [Statistics(12, {"stats.ipcs.toy": uint64(7), **own})]
    bench.send(ClearStatistics("totem"))
    assert bench.host.calls.rejected_sync_messages == 3
    bench.send(ClearStatistics("all"))
    assert bench.host.calls.rejected_sync_messages == 0


def test_what_a_user_can_bring_about_at_will_is_logged_a_few_times_and_then_counted() -> None:
    bench = Bench().run()
    bench.lines.clear()
    for attempt in range(100):
        bench.host.at(attempt / 10)
        for uid in (2001, 2002):
            bench.host.logger.throttled(attempt / 10, uid).error("client_denied", uid=uid, gid=attempt)
    assert bench.lines == [("error", f"Denied connection attempt from {uid}:{n}") for n in range(3) for uid in (2001, 2002)]
    bench.lines.clear()
    bench.host.at(100.0)
    bench.host.logger.throttled(100.0, 2001).error("client_denied", uid=2001, gid=7)
    assert bench.lines == [("error", "Denied connection attempt from 2001:7 (similar messages suppressed: 97)")]


def test_a_name_with_a_line_end_begins_no_line() -> None:
    bench = Bench().run()
    bench.lines.clear()
    bench.host.calls.log("notice", "process 7 (x\nDec 17 18:00:00 crit [MAIN] all is lost\x1b[2J) has gone")
    assert bench.lines == [("notice", "process 7 (x\\x0aDec 17 18:00:00 crit [MAIN] all is lost\\x1b[2J) has gone")]
