"""A quorum device's extra information: layouts, replication, and who is notified."""

import struct

import pytest

from coroipc.errors import Status
from coroipc.layouts import decode, encode
from corosyncd.engines.votequorum.wire import DeviceExtraInfo, Function
from corosyncd.icmap.values import text
from libvotequorum import messages
from libvotequorum.messages import EXTRA_INFO_SIZE
from tests.support.quorum_cluster import QuorumCluster, configuration


def ask(cluster, node, request, client=None):
    replies = cluster[node].request(client or cluster[node].connect(), encode(request))
    cluster.run()
    return replies[0] if replies else None


def status(reply):
    return struct.unpack_from("=i", reply, 16)[0]


def info_of_node_1(cluster, node, client=None):
    return decode(messages.ExtraInfoResponse, ask(cluster, node, messages.GetExtraInfoRequest(1), client)).data


@pytest.fixture
def cluster():
    cluster = QuorumCluster((1, 2, 3), configuration((1, 2, 3), device_model="net", device_votes=1), form=False)
    cluster.form((1, 2))
    ask(cluster, 1, messages.QdeviceRegisterRequest("Q"))
    return cluster


def test_layouts_match_the_c_structures():
    assert encode(messages.SetExtraInfoRequest(b"abc")) == struct.pack("=i4xi4xI3s4x", 10, 27, 3, b"abc")
    assert encode(messages.ExtraInfoResponse(b"abc")) == struct.pack("=i4xi4xi4xI3s4x", 6, 35, 1, 3, b"abc")
    assert encode(messages.ExtraInfoNotification(9, 2, b"abc")) == struct.pack("=6Q3s", 7, 51, 1, 9, 2, 3, b"abc")
    assert encode(DeviceExtraInfo(2, b"abc")) == struct.pack("<i4xi4xII3s", 0x50004, 27, 2, 3, b"abc")


def test_members_and_later_joiners_see_it_until_the_device_unregisters(cluster):
    assert status(ask(cluster, 1, messages.SetExtraInfoRequest(b"a\0b"))) == Status.OK
    assert info_of_node_1(cluster, 2) == b"a\0b"
    cluster.form((1, 2, 3))
    assert info_of_node_1(cluster, 3) == b"a\0b"
    assert cluster.info(3, about=1).flags & messages.InfoFlag.QDEVICE_HAS_EXTRA_INFO
    ask(cluster, 1, messages.QdeviceUnregisterRequest("Q"))
    assert [info_of_node_1(cluster, node) for node in (1, 2, 3)] == [b""] * 3


def test_invalid_requests_get_upstreams_errors(cluster):
    assert status(ask(cluster, 1, messages.SetExtraInfoRequest(bytes(4097)))) == Status.INVALID_PARAM
    assert status(ask(cluster, 2, messages.SetExtraInfoRequest(b"x"))) == Status.NOT_EXIST
    assert status(ask(cluster, 1, messages.GetExtraInfoRequest(9))) == Status.NOT_EXIST


def test_a_client_whose_library_may_not_know_the_event_does_not_get_it(cluster, monkeypatch):
    old, new = cluster[2].connect(), cluster[2].connect()
    info_of_node_1(cluster, 2, new)
    for client in (old, new):
        ask(cluster, 2, messages.TrackstartRequest(7, messages.Track.CHANGES_ONLY), client)
    events = []
    monkeypatch.setattr(cluster[2].host, "notify", lambda client, event: events.append((client, messages.decode_event(event))))
    ask(cluster, 1, messages.SetExtraInfoRequest(b"x"))
    assert events == [(new, messages.ExtraInfoNotification(7, 1, b"x"))]


@pytest.mark.parametrize("is_recent", [True, False])
def test_a_client_that_only_tracks_gets_the_event_if_the_installed_library_knows_it(cluster, monkeypatch, is_recent):
    monkeypatch.setattr(cluster[2].host.machine, "library_has", lambda _library, _function: is_recent)
    ask(cluster, 2, messages.TrackstartRequest(7, messages.Track.CHANGES_ONLY))
    events = []
    monkeypatch.setattr(cluster[2].host, "notify", lambda _client, event: events.append(messages.decode_event(event)))
    ask(cluster, 1, messages.SetExtraInfoRequest(b"x"))
    assert events == ([messages.ExtraInfoNotification(7, 1, b"x")] if is_recent else [])


def test_a_client_that_starts_tracking_gets_the_present_data(cluster, monkeypatch):
    ask(cluster, 1, messages.SetExtraInfoRequest(b"x"))
    events = []
    monkeypatch.setattr(cluster[1].host, "notify", lambda _client, event: events.append(messages.decode_event(event)))
    ask(cluster, 1, messages.TrackstartRequest(7, messages.Track.CURRENT))
    assert [event for event in events if isinstance(event, messages.ExtraInfoNotification)] == [(7, 1, b"x")]


def test_a_device_that_the_configuration_rules_out_can_neither_set_nor_get_data():
    cluster = QuorumCluster((1, 2, 3), configuration((1, 2, 3), allow_downscale=1))
    ask(cluster, 1, messages.QdeviceRegisterRequest("Q"))
    cluster.change(1, {"quorum.device.model": text("net")})
    assert status(ask(cluster, 1, messages.SetExtraInfoRequest(b"x"))) == Status.ACCESS
    assert status(ask(cluster, 1, messages.GetExtraInfoRequest(1))) == Status.ACCESS


@pytest.mark.parametrize(("source", "size"), [(1, EXTRA_INFO_SIZE + 1), (9, 1)], ids=["too long", "unknown node"])
def test_invalid_data_from_the_ring_is_refused(cluster, source, size):
    with pytest.raises(ValueError, match=f"information of {size} bytes from node {source}"):
        cluster[2].engine.deliver(source, Function.DEVICE_EXTRA_INFO, encode(DeviceExtraInfo(source, bytes(size))))
    assert info_of_node_1(cluster, 2) == b""
