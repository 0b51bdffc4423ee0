"""Layouts of the client libraries against messages captured from Corosync 3.1.7 (padding zeroed)."""

from __future__ import annotations

from typing import Any

import pytest

import libcfg.messages as cfg
import libcmap.messages as cmap
import libcpg.messages as cpg
import libcpg.zero_copy as zero_copy
import libquorum.messages as quorum
import libvotequorum.messages as votequorum
from coroipc.errors import MessageError
from coroipc.layouts import DECLARATIONS, decode, encode, layout


def octets(size: int, **parts: str) -> bytes:
    """A message of ``size`` zeros with hexadecimal parts at offsets (``x18="01 02"``)."""
    message = bytearray(size)
    for place, text in parts.items():
        data = bytes.fromhex(text)
        start = int(place[1:], 16)
        message[start : start + len(data)] = data
    return bytes(message)


GROUP = "04 00 00 00 00 00 00 00 67 72 70 31"
PID = "89 4a 00 00"

CAPTURED: dict[str, tuple[bytes, tuple[Any, ...]]] = {
    "cmap get": (
        octets(
            288,
            x00="02 00 00 00 00 00 00 00 20 01",
            x10="12 00 00 00 00 00 00 00",
            x18="74 6f 74 65 6d 2e 63 6c 75 73 74 65 72 5f 6e 61 6d 65",
            x118="40",
        ),
        cmap.GetRequest("totem.cluster_name", 64),
    ),
    "cmap get answer": (
        octets(104, x00="02 00 00 00 00 00 00 00 68", x10="01", x18="07", x20="0b", x28="69 70 63 72 65 66 00"),
        cmap.GetResponse(11, 7, b"ipcref\0".ljust(64, b"\0")),
    ),
    "cmap notification": (
        octets(
            340,
            x00="09 00 00 00 00 00 00 00 54 01",
            x10="01 00 00 00 00 00 00 00 88 77 66 55 44 33 22 11",
            x20="06 00 00 00 00 00 00 00 74 65 73 74 2e 61",
            x128="04 00 00 00 00 00 00 00 06",
            x140="04",
            x150="07",
        ),
        cmap.Notification(0x1122334455667788, "test.a", 4, 6, b"\7\0\0\0", 0, b""),
    ),
    "cpg join": (
        octets(168, x08="a8", x10=GROUP, x98=PID, xa0="01"),
        cpg.JoinRequest(b"grp1", 19081, 1),
    ),
    "cpg confchg": (
        octets(232, x00="04", x08="e8", x10="01", x18=GROUP, xa0="01", xa8="01", xb8="01", xc0=PID, xd0="01", xd8=PID, xe0="01"),
        cpg.ConfigurationChange(b"grp1", (cpg.Address(1, 19081),), (), (cpg.Address(1, 19081, 1),)),
    ),
    "cpg totem confchg": (
        octets(52, x00="0d", x08="34", x10="01", x18="01", x20="05", x28="01 00 00 00 01"),
        cpg.TotemConfiguration(1, 5, (1,)),
    ),
    "cpg mcast": (
        octets(51, x00="02", x08="33", x18="02", x20="0b", x28=b"hello world".hex()),
        cpg.McastRequest(b"hello world"),
    ),
    "cpg deliver": (
        octets(195, x00="05", x08="c3", x10="01", x18=GROUP, xa0="0b", xa8="01", xb0=PID, xb8=b"hello world".hex()),
        cpg.Deliver(b"grp1", 1, 19081, b"hello world"),
    ),
    "quorum getquorate answer": (
        octets(32, x08="20", x10="01", x18="01"),
        quorum.GetquorateResponse(True),
    ),
    "quorum nodelist": (
        octets(68, x00="07", x08="44", x10="01", x18="01", x20="05", x28="01", x3c="01"),
        quorum.NodeListNotification(1, 5, (1,), (), ()),
    ),
    "quorum notification": (
        octets(60, x00="06", x08="3c", x10="01", x18="01", x20="01", x28="05", x30="01 00 00 00 01"),
        quorum.QuorumNotification(True, 1, 5, (1,)),
    ),
    "votequorum nodelist": (
        octets(60, x00="05", x08="3c", x10="01", x18="01 ef be ad de", x20="01", x28="05", x30="01", x38="01"),
        votequorum.NodeListNotification(0xDEADBEEF01, 1, 5, (1,)),
    ),
    "cfg node addresses answer": (
        octets(48, x00="0b", x08="30", x10="01", x18="02 00 00 00 01", x20="0a 51 00 01"),
        cfg.GetNodeAddrsResponse.from_text(("10.81.0.1",)),
    ),
}


@pytest.mark.parametrize("name", CAPTURED)
def test_a_message_is_written_as_captured(name: str) -> None:
    captured, value = CAPTURED[name]
    assert encode(value).hex(" ") == captured.hex(" ")


@pytest.mark.parametrize("name", CAPTURED)
def test_a_captured_message_is_read_whatever_its_padding_holds(name: str) -> None:
    captured, value = CAPTURED[name]
    assert decode(type(value), captured) == value
    garbage = bytearray(captured)
    for place in (4, 12):  # Behind id and size, in every header.
        garbage[place : place + 4] = b"\xa5\xa5\xa5\xa5"
    assert decode(type(value), garbage) == value


@pytest.mark.parametrize("name", [name for name in CAPTURED if name != "cmap get answer"])  # It holds what is there.
def test_a_message_cut_anywhere_raises_message_error(name: str) -> None:
    captured, value = CAPTURED[name]
    needed = len(captured)
    for length in range(len(captured)):
        try:
            read = decode(type(value), captured[:length])
        except MessageError:
            continue
        # Only trailing bytes that mean nothing may be missing.
        assert read == value
        needed = min(needed, length)
    assert not any(captured[needed:])


SIZES: dict[type, tuple[int, int, int]] = {
    # message: id, where the variable part starts, size of the C structure
    cmap.SetRequest: (0, 296, 296),
    cmap.DeleteRequest: (1, 280, 280),
    cmap.GetRequest: (2, 288, 288),
    cmap.AdjustRequest: (3, 288, 288),
    cmap.IterationRequest: (4, 280, 280),
    cmap.IterationNextRequest: (5, 24, 24),
    cmap.IterationFinalizeRequest: (6, 24, 24),
    cmap.TrackAddRequest: (7, 296, 296),
    cmap.TrackDeleteRequest: (8, 24, 24),
    cmap.SetCurrentMapRequest: (9, 24, 24),
    cmap.GetResponse: (2, 40, 40),
    cmap.IterationResponse: (4, 32, 32),
    cmap.IterationNextResponse: (5, 304, 304),
    cmap.TrackAddResponse: (7, 32, 32),
    cmap.TrackDeleteResponse: (8, 32, 32),
    cmap.Notification: (9, 336, 336),
    cpg.JoinRequest: (0, 168, 168),
    cpg.LeaveRequest: (1, 160, 160),
    cpg.McastRequest: (2, 40, 40),
    cpg.MembershipRequest: (3, 152, 152),
    cpg.LocalRequest: (4, 16, 16),
    cpg.IterationRequest: (5, 160, 160),
    cpg.IterationNextRequest: (6, 24, 24),
    cpg.IterationFinalizeRequest: (7, 24, 24),
    cpg.FinalizeRequest: (8, 16, 16),
    zero_copy.AllocateRequest: (9, 152, 152),
    zero_copy.FreeRequest: (10, 32, 32),
    zero_copy.ExecuteRequest: (11, 24, 24),
    cpg.PartialMcastRequest: (12, 56, 56),
    cpg.MembershipResponse: (3, 9248, 9248),
    cpg.LocalResponse: (7, 32, 32),
    cpg.IterationResponse: (9, 32, 32),
    cpg.IterationNextResponse: (10, 168, 168),
    cpg.ConfigurationChange: (4, 184, 184),
    cpg.Deliver: (5, 184, 184),
    cpg.TotemConfiguration: (13, 44, 48),
    cpg.PartialDeliver: (17, 200, 200),
    quorum.GetquorateRequest: (0, 16, 16),
    quorum.TrackstartRequest: (1, 24, 24),
    quorum.TrackstopRequest: (2, 16, 16),
    quorum.GettypeRequest: (3, 16, 16),
    quorum.ModelGettypeRequest: (4, 24, 24),
    quorum.GetquorateResponse: (0, 32, 32),
    quorum.GettypeResponse: (4, 32, 32),
    quorum.ModelGettypeResponse: (5, 32, 32),
    quorum.QuorumNotificationV0: (3, 44, 48),
    quorum.QuorumNotification: (6, 52, 56),
    quorum.NodeListNotification: (7, 60, 64),
    votequorum.GetinfoRequest: (0, 24, 24),
    votequorum.SetexpectedRequest: (1, 24, 24),
    votequorum.SetvotesRequest: (2, 24, 24),
    votequorum.TrackstartRequest: (3, 32, 32),
    votequorum.TrackstopRequest: (4, 16, 16),
    votequorum.QdeviceRegisterRequest: (5, 272, 272),
    votequorum.QdeviceUnregisterRequest: (6, 272, 272),
    votequorum.QdeviceUpdateRequest: (7, 528, 528),
    votequorum.QdevicePollRequest: (8, 296, 296),
    votequorum.QdeviceMasterWinsRequest: (9, 280, 280),
    votequorum.SetExtraInfoRequest: (10, 20, 24),
    votequorum.GetExtraInfoRequest: (11, 24, 24),
    votequorum.ExtraInfoResponse: (6, 28, 32),
    votequorum.ExtraInfoNotification: (7, 48, 48),
    votequorum.Info: (1, 320, 320),
    votequorum.QuorumNotification: (3, 48, 48),
    votequorum.ExpectedVotesNotification: (4, 40, 40),
    votequorum.NodeListNotification: (5, 56, 56),
    cfg.RingStatusRequest: (0, 16, 16),
    cfg.RingReenableRequest: (1, 16, 16),
    cfg.KillNodeRequest: (2, 288, 288),
    cfg.TryShutdownRequest: (3, 24, 24),
    cfg.ReplytoShutdownRequest: (4, 24, 24),
    cfg.GetNodeAddrsRequest: (5, 24, 24),
    cfg.LocalGetRequest: (6, 16, 16),
    cfg.ReloadConfigRequest: (7, 16, 16),
    cfg.ReopenLogFilesRequest: (8, 16, 16),
    cfg.NodeStatusRequest: (9, 32, 32),
    cfg.TrackstartRequest: (10, 24, 24),
    cfg.TrackstopRequest: (11, 16, 16),
    cfg.RingStatusResponse: (0, 10272, 10272),
    cfg.GetNodeAddrsResponse: (11, 32, 32),
    cfg.LocalGetResponse: (12, 32, 32),
    cfg.NodeStatus: (16, 4200, 4200),
    cfg.NodeStatusError: (16, 24, 32),
    cfg.ShutdownRequested: (10, 32, 32),
}


@pytest.mark.parametrize("kind", SIZES, ids=lambda kind: f"{kind.__module__}.{kind.__name__}")
def test_a_message_has_the_id_and_the_sizes_of_the_c_structure(kind: type) -> None:
    assert (layout(kind).identifier, layout(kind).head.size, layout(kind).size) == SIZES[kind]


def test_every_message_of_the_libraries_is_held_against_its_c_structure() -> None:
    declared = {kind for kind in DECLARATIONS if kind.__module__.startswith("lib")}
    extensions = {kind for kind in declared if kind.__module__ == "libcpg.safe_delivery"} | {cpg.PingRequest, cpg.PingResponse}
    extensions |= {cmap.BatchRequest, cmap.BatchResponse}
    assert set(SIZES) == declared - extensions  # Those have no C structure.


def test_a_membership_answer_always_has_all_its_slots() -> None:
    assert len(encode(cpg.MembershipResponse((cpg.Address(1, 2),)))) == 9248
    assert len(encode(cpg.MembershipResponse(), 12)) == 9248


def test_fields_lie_where_the_c_structures_have_them() -> None:
    assert encode(votequorum.QdeviceUpdateRequest("old", "new"))[271:274] == b"new"
    poll = encode(votequorum.QdevicePollRequest("qd", True, 7, 9))
    assert (poll[272], poll[280], poll[288]) == (1, 7, 9)
    kill = encode(cfg.KillNodeRequest(3, "why"))
    assert (kill[24], kill[26:29]) == (4, b"why")
    ring = encode(cfg.RingStatusResponse((cfg.Interface("0 a", "OK"), cfg.Interface("1 b", "FAULTY"))))
    assert (ring[32:35], ring[160:163], ring[2080:2082], ring[2592:2598]) == (b"0 a", b"1 b", b"OK", b"FAULTY")
    links = (cfg.LinkStatus(), cfg.LinkStatus(True, True, False, 0x1234, "a", "b"), *(cfg.LinkStatus(),) * 6)
    status = encode(cfg.NodeStatus(5, True, False, True, 1, 2, 3, links))
    assert (status[24], status[28], status[32:38]) == (1, 5, bytes([1, 0, 1, 1, 2, 3]))
    second = 24 + 16 + 520
    assert (status[second : second + 2], status[second + 4 : second + 6]) == (b"\1\1", b"\x34\x12")
    assert (status[second + 8], status[second + 264]) == (ord("a"), ord("b"))
    info = encode(votequorum.Info(qdevice_votes=9, qdevice_name="Qdevice"))
    assert (info[56], info[60:67]) == (9, b"Qdevice")
    partial = encode(cpg.PartialDeliver(b"g", 1, 2, 1000, 3, b"data"))
    assert (partial[168], partial[176], partial[184], partial[192], partial[200:]) == (4, 1, 2, 3, b"data")
