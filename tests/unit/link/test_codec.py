"""Every message survives encoding and decoding, and a malformed entry raises ValueError."""

from __future__ import annotations

import sys
from typing import Any

import pytest
from msgpack import unpackb

from corosyncd.icmap.changes import KeyChange, KeyOperation, Track
from corosyncd.icmap.values import NO_VALUE, text, uint32, uint64
from corosyncd.link import messages
from corosyncd.link.codec import TO_ENGINE, TO_EXECUTIVE, Codec, pack

COUNTERS = {"stats.ipcs.service2.9.0x1.sent": uint64(7), "stats.ipcs.service2.9.0x1.procname": text("short")}
HELLO = messages.Hello(2, "corosync_cpg", "groups", 6, 12, True, 1, ("resources.", "uidgid."), ((1, True), (2, False)))
BOTH_WAYS = [
    messages.Alive(),
    messages.RequestStatistics(7),
    messages.Statistics(7, COUNTERS),
    messages.ClearStatistics("all"),
    messages.ConnectionChanged(True, COUNTERS),
]
MESSAGES_TO_ENGINE = [
    *BOTH_WAYS,
    messages.ConfigurationChanged((1,), (1, 2)),
    messages.SyncProcess(),
    messages.SyncActivate(),
    messages.SyncAbort(),
    messages.SyncComplete(),
    messages.Credit(1 << 20),
    messages.KeysChanged(3, [KeyChange(Track.MODIFY, "a.b", uint32(1), text("x")), KeyChange(1, "a.c", NO_VALUE, uint32(1))]),
    messages.KeysChanged(messages.SNAPSHOT_CONTINUES, []),
    messages.KeysResult(7, (1, 12)),
    messages.QuorumChanged(True, (1, 2), 1),
    messages.QuorateConfirmed(),
    messages.Reloaded(7, 1),
    messages.ReloadRequested(),
    messages.Refuse((1000, 1001), ()),
    messages.Stop(),
]
MESSAGES_TO_EXECUTIVE = [
    *BOTH_WAYS,
    HELLO,
    messages.Ready(),
    messages.Refused("two_node and a device"),
    messages.Consumed(5000),
    messages.AdmissionClosed(),
    messages.AdmissionOpened(),
    messages.SyncProcessDone(),
    messages.SyncActivated(),
    messages.ChangeKeys(None, [KeyOperation("adjust", "a.b", NO_VALUE, -1, False)]),
    messages.ChangeKeys(7, [KeyOperation("set", "a.b", uint32(1)), KeyOperation("delete", "a.c", NO_VALUE)]),
    messages.KeysConfirmed(3),
    messages.SetQuorate(False, (1,)),
    messages.SetMajority(((1, 1), (2, 3)), 3),
    messages.QuorumConfirmed(1),
    messages.SaveState(b"state"),
    messages.Reload(7),
    messages.ReopenLogs(),
    messages.RequestShutdown("a program wants it"),
    messages.Fatal(255, "killed by node 2"),
    messages.Stopped(),
]


@pytest.mark.parametrize(
    ("codec", "message"),
    [*((TO_ENGINE, message) for message in MESSAGES_TO_ENGINE), *((TO_EXECUTIVE, message) for message in MESSAGES_TO_EXECUTIVE)],
    ids=lambda value: type(value).__name__,
)
def test_a_message_comes_back_as_it_was(codec: Codec, message: Any) -> None:
    again = codec.decode(codec.encode(message))
    assert type(again) is type(message)
    assert again == message


@pytest.mark.parametrize("kind", [messages.Statistics, messages.ConnectionChanged])
def test_the_keys_of_a_connection_are_not_interned(kind: Any) -> None:
    """Python 3.12 keeps interned strings for ever, and each connection has other keys."""
    interned = sys.intern("stats.ipcs.service2.9.0x1.sent")
    (name,) = TO_ENGINE.decode(TO_ENGINE.encode(kind(1, {interned: uint64(7)}))).values
    assert name == interned
    assert name is not interned


def test_messages_without_arguments_are_equal_to_their_own_kind_only() -> None:
    assert messages.Stop() == messages.Stop()
    assert messages.Stop() != messages.Alive()


def test_the_numbers_of_messages_stay_what_they_are() -> None:
    """An engine may outlive an update of the files: its executive is of the old version, the restarted engine of the new one."""
    assert unpackb(TO_ENGINE.encode(messages.Refuse((), ()))) == [20, [], []]
    assert unpackb(TO_EXECUTIVE.encode(messages.Alive())) == [24]


def test_text_that_is_not_utf8_survives_as_the_bytes_it_came_from() -> None:
    message = messages.Fatal(255, b"killed by \xff\xfe".decode("utf-8", "surrogateescape"))
    encoded = TO_EXECUTIVE.encode(message)
    assert encoded.endswith(b"killed by \xff\xfe")
    assert TO_EXECUTIVE.decode(encoded) == message


HELLO_FIELDS = HELLO._asdict()
SET = ["set", "resources.process.9.state", 11, b"running\0", 0, False]
NESTED: list[Any] = []
for _ in range(400):
    NESTED = [NESTED]


@pytest.mark.parametrize(
    "entry",
    [
        None,
        [],
        [0],
        [99],
        ["Ready"],
        [[]],
        [2, "an argument too many"],
        [7],
        [7, -1],
        [7, 0.5],
        [8, 1, [["set"]]],
        *([8, 1, [SET, [*SET[:place], None, *SET[place + 1 :]]]] for place in range(5)),
        [1, {"service_id": 2, "functions": 1}],
        [1, 7],
        *([1, HELLO_FIELDS | {name: NESTED}] for name in HELLO_FIELDS if name != "synchronised"),
        [12, 1 << 40],
        [12, [1, 2]],
        [10, True, ["one"]],
        [14, 1, {"stats.x": 1}],
        [14, 1, [["stats.x", 1]]],
        [14, 1, [[1, 6, b"\1\0\0\0"]]],
        [14, 1, [["stats.x", 6, "text"]]],
        [23, True, [[b"stats.x", 6, b"\1\0\0\0"]]],
        [19, float("inf"), "reason"],
        [19, 15, NESTED],
        [19, 15, b"reason"],
        [18, 7],
    ],
    ids=lambda entry: str(entry)[:30],
)
def test_an_entry_that_is_no_message_is_refused(entry: Any) -> None:
    sent = pack(entry)
    with pytest.raises(ValueError, match="not a valid message"):
        TO_EXECUTIVE.decode(sent)
