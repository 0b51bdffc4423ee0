"""Requests with special values: 0, -1, an empty name, the node's own id, unknown nodes, flags, types, handles and requests.

Each conversation uses one connection to one service of a single node with id 1; ``answers`` runs it. Requests that the C library
rejects locally are omitted. So is an unknown flag of ``corosync_cfg_try_shutdown``, which shuts either daemon down.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from coroipc.channel import Channel
from coroipc.errors import Status
from coroipc.layouts import decode, encode
from coroipc.map_values import ValueType
from coroipc.messages import RESPONSE_HEADER, request
from corosynclab import DEADLINE, Node
from libcfg import messages as cfg
from libcmap import messages as cmap
from libcpg import messages as cpg
from libquorum import messages as quorum
from libvotequorum import messages as votequorum

LARGEST = 0xFFFFFFFF
NODES = (0, 1, 2, LARGEST)
"""Node ids to try: zero, the local node, an unknown node and the maximum."""
FLAGS = (0, 1, 2, 4, 8, LARGEST)


class Conversation(NamedTuple):
    """A sequence of requests, each sent after the reply to the previous one."""

    service: str
    requests: tuple[bytes, ...]


def _key(request_id: int, name: bytes, tail: bytes = b"", length: int | None = None) -> bytes:
    """Build a cmap request. ``length`` overrides the declared length of the name."""
    size = len(name) if length is None else length
    return request(request_id, size.to_bytes(2, "little") + bytes(6) + name.ljust(256, b"\0") + tail)


def _set(name: str, kind: int, value: bytes = b"") -> bytes:
    return encode(cmap.SetRequest(name, kind, value))


def _group(name: bytes, length: int | None = None) -> bytes:
    """Encode a group name for a cpg request."""
    return (len(name) if length is None else length).to_bytes(8, "little") + name.ljust(128, b"\0")


def _word(number: int) -> bytes:
    """Encode a 32-bit field and its padding."""
    return (number & LARGEST).to_bytes(8, "little")


def _device(*names: str, tail: bytes = b"") -> bytes:
    """Encode quorum device names, each in a 255-byte field. No library sends an empty name."""
    return b"".join(name.encode().ljust(255, b"\0") for name in names) + bytes(len(names)) + tail


V, Q, F, M, G = votequorum.Request, quorum.Request, cfg.Request, cmap.Request, cpg.Request

CONVERSATIONS: dict[str, Conversation] = {
    "votequorum: information on nodes": Conversation("votequorum", tuple(request(V.GETINFO, _word(node)) for node in NODES)),
    "votequorum: expected votes": Conversation(
        "votequorum", tuple(request(V.SETEXPECTED, _word(votes)) for votes in (0, 2, LARGEST, 1))
    ),
    "votequorum: votes of nodes": Conversation(
        "votequorum",
        (
            *(encode(votequorum.SetvotesRequest(votes, node)) for votes, node in ((1, 2), (1, LARGEST), (0, 1), (1, 1))),
            request(V.GETINFO, _word(0)),
            request(V.SETEXPECTED, _word(1)),
        ),
    ),
    **{
        f"votequorum: tracking with flags {flags:#x}": Conversation(
            "votequorum",
            (
                request(V.TRACKSTOP),
                encode(votequorum.TrackstartRequest(7, flags)),
                encode(votequorum.TrackstartRequest(8, flags)),
                request(V.TRACKSTOP),
            ),
        )
        for flags in FLAGS
    },
    "votequorum: a device that is not configured": Conversation(
        "votequorum",
        (
            request(V.QDEVICE_UNREGISTER, _device("a")),
            request(V.QDEVICE_UPDATE, _device("a", "b")),
            request(V.QDEVICE_POLL, _device("a", tail=bytes(24))),
            request(V.QDEVICE_MASTER_WINS, _device("a", tail=bytes(8))),
            request(V.QDEVICE_REGISTER, _device("a")),
            request(V.QDEVICE_REGISTER, _device("a")),
            request(V.QDEVICE_REGISTER, _device("b")),
            request(V.QDEVICE_UPDATE, _device("b", "a")),
            request(V.QDEVICE_POLL, _device("a", tail=bytes(24))),
            request(V.QDEVICE_MASTER_WINS, _device("b", tail=bytes(8))),
            request(V.QDEVICE_MASTER_WINS, _device("a", tail=b"\2" + bytes(7))),
            request(V.QDEVICE_UNREGISTER, _device("b")),
            request(V.QDEVICE_UNREGISTER, _device("a")),
            request(V.QDEVICE_UNREGISTER, _device("a")),
        ),
    ),
    **{
        f"quorum: tracking with flags {flags:#x}, model {model}": Conversation(
            "quorum",
            (
                encode(quorum.ModelGettypeRequest(model)),
                request(Q.TRACKSTOP),
                encode(quorum.TrackstartRequest(flags)),
                encode(quorum.TrackstartRequest(flags)),
                request(Q.TRACKSTOP),
            ),
        )
        for flags in FLAGS
        for model in (0, 1)
    },
    "quorum: unknown models": Conversation(
        "quorum",
        (request(Q.MODEL_GETTYPE, _word(2)), request(Q.MODEL_GETTYPE, _word(LARGEST)), request(Q.GETTYPE), request(Q.GETQUORATE)),
    ),
    "cfg: nodes": Conversation(
        "cfg",
        (
            *(encode(cfg.KillNodeRequest(node, "why")) for node in NODES if node != 1),
            *(request(F.GET_NODE_ADDRS, _word(node)) for node in NODES),
            *(encode(cfg.NodeStatusRequest(node, version)) for version in (0, 1, 2) for node in NODES),
            request(F.LOCAL_GET),
            request(F.RING_REENABLE),
            request(F.RING_STATUS_GET),
        ),
    ),
    "cfg: shutdown": Conversation(
        "cfg",
        (
            *(request(F.REPLYTO_SHUTDOWN, _word(answer)) for answer in (0, 1, 2)),
            request(F.TRACKSTOP),
            *(encode(cfg.TrackstartRequest(flags)) for flags in (0, 1, 255)),
            request(F.TRACKSTOP),
            request(F.TRACKSTOP),
        ),
    ),
    "cmap: names": Conversation(
        "cmap",
        tuple(
            _key(number, name, tail)
            for name in (b"", b"ab", b"a b", b"a,b", b"k" * 255, b"k" * 256, "kä".encode())
            for number, tail in (
                (M.SET, (1).to_bytes(8, "little") + bytes((ValueType.UINT8,)) + bytes(7) + b"\1"),
                (M.GET, bytes(8)),
                (M.ADJUST, _word(0)),
                (M.ITERATION_INITIALIZE, b""),
                (M.DELETE, b""),
            )
        ),
    ),
    "cmap: lengths of names that are not theirs": Conversation(
        "cmap", tuple(_key(M.GET, b"totem.version", _word(64), length) for length in (0, 1, 255, 256, 65535))
    ),
    "cmap: types and lengths of values": Conversation(
        "cmap",
        (
            *(_set("lab.value", kind, bytes(length)) for kind in (*range(14), 255) for length in (0, 1, 2, 4, 8, 9)),
            _set("lab.value", ValueType.STRING, b"a\0b"),
            _set("lab.value", ValueType.STRING, b"a\0\0"),
            encode(cmap.DeleteRequest("lab.value")),
        ),
    ),
    "cmap: room for an answer": Conversation(
        "cmap", tuple(encode(cmap.GetRequest("totem.version", room)) for room in (0, 1, 3, 4, 5, 16384, 16385, 1 << 19))
    ),
    "cmap: steps": Conversation(
        "cmap",
        (
            _set("lab.step", ValueType.UINT8, b"\xff"),
            *(encode(cmap.AdjustRequest("lab.step", step)) for step in (0, 1, -1, -(2**31), 2**31 - 1)),
            encode(cmap.GetRequest("lab.step", 1)),
            encode(cmap.DeleteRequest("lab.step")),
        ),
    ),
    "cmap: handles that nobody has": Conversation(
        "cmap",
        tuple(
            request(number, handle.to_bytes(8, "little"))
            for number in (M.ITERATION_NEXT, M.ITERATION_FINALIZE, M.TRACK_DELETE)
            for handle in (0, 1, 2**32, 2**64 - 1)
        ),
    ),
    **{
        f"cmap: tracking {name!r} with flags {flags}": Conversation(
            "cmap",
            (
                _key(M.TRACK_ADD, name, _word(flags) + bytes(8)),
                _set("lab.tracked", ValueType.UINT8, b"\1"),
                _set("lab.tracked", ValueType.UINT8, b"\1"),
                _set("lab.tracked", ValueType.UINT8, b"\2"),
                encode(cmap.DeleteRequest("lab.tracked")),
            ),
        )
        for name in (b"", b"lab.", b"lab.tracked")
        for flags in (0, 1, 2, 4, 7, 8, 15, 16, LARGEST)
    },
    "cmap: maps": Conversation(
        "cmap",
        (
            *(request(M.SET_CURRENT_MAP, _word(number)) for number in (2, LARGEST, 1)),
            encode(cmap.GetRequest("totem.version", 4)),
            *(_key(M.TRACK_ADD, name, _word(flags) + bytes(8)) for name in (b"", b"stats.") for flags in (0, 1, 2, 8, 13, 16)),
        ),
    ),
    "cpg: before a join": Conversation(
        "cpg",
        (
            request(G.LEAVE, _group(b"") + _word(1)),
            request(G.LEAVE, _group(b"group") + _word(1)),
            *(request(G.MEMBERSHIP_GET, _group(name)) for name in (b"", b"nobody", b"n" * 128)),
            encode(cpg.PartialMcastRequest(b"x", 1, 1)),
            request(G.LOCAL_GET),
        ),
    ),
    **{
        f"cpg: joining {name[:9]!r} of length {length} as process {pid}": Conversation(
            "cpg", (request(G.JOIN, _group(name, length) + _word(pid) + _word(flags)),)
        )
        for name, length, pid, flags in (
            (b"", 0, 7, 0),
            (b"n" * 128, 128, 7, 0),
            (b"n" * 128, 129, 7, 0),
            (b"group", LARGEST, 7, 0),
            (b"group", 5, 0, 0),
            (b"group", 5, LARGEST, LARGEST),
        )
    },
    "cpg: joining and leaving what it is not in": Conversation(
        "cpg",
        (
            request(G.JOIN, _group(b"one") + _word(7) + _word(0)),
            request(G.JOIN, _group(b"one") + _word(7) + _word(0)),
            request(G.JOIN, _group(b"two") + _word(7) + _word(0)),
        ),
    ),
    "cpg: iterations": Conversation(
        "cpg",
        (
            *(request(G.ITERATION_INITIALIZE, _group(name) + _word(kind)) for kind in cpg.Iteration for name in (b"", b"nobody")),
            *(
                request(number, handle.to_bytes(8, "little"))
                for number in (G.ITERATION_NEXT, G.ITERATION_FINALIZE)
                for handle in (0, 2**64 - 1)
            ),
        ),
    ),
    **{
        f"{service}: unknown requests": Conversation(service, tuple(request(number, bytes(64)) for number in (last + 1, 99, -1)))
        for service, last in (("votequorum", max(V)), ("quorum", max(Q)), ("cfg", max(F)), ("cmap", max(M)), ("cpg", max(G)))
    },
}


CONTENT: dict[tuple[str, int], type[tuple[Any, ...]]] = {
    ("votequorum", votequorum.Response.GETINFO): votequorum.Info,
    ("quorum", quorum.Response.GETQUORATE): quorum.GetquorateResponse,
    ("quorum", quorum.Response.GETTYPE): quorum.GettypeResponse,
    ("quorum", quorum.Response.MODEL_GETTYPE): quorum.ModelGettypeResponse,
    ("cfg", cfg.Response.LOCAL_GET): cfg.LocalGetResponse,
    ("cfg", cfg.Response.NODE_STATUS_GET): cfg.NodeStatus,
    ("cpg", cpg.Response.MEMBERSHIP_GET): cpg.MembershipResponse,
    ("cpg", cpg.Response.LOCAL_GET): cpg.LocalResponse,
}
"""The replies whose content, apart from addresses, must also match between the daemons."""


def answers(node: Node, conversation: Conversation) -> list[str]:
    """Run a conversation, and return one line per request with the reply and the events that preceded it."""
    service = conversation.service
    with node.network():
        channel = Channel.connect(service, timeout=DEADLINE)
    try:
        return [_answer(channel, service, body) for body in conversation.requests]
    finally:
        channel.close()


def _answer(channel: Channel, service: str, body: bytes) -> str:
    channel.put([body], 0)
    channel.wake()
    answer = channel.take_response(DEADLINE)
    assert answer is not None, f"{service} is not responding {body[:32]!r}"
    number, size, status = RESPONSE_HEADER.unpack_from(answer)
    words = [f"answer {number} of {size} bytes, status {status}"]
    if status == Status.OK and (service, number) in CONTENT:
        words.append(_without_addresses(decode(CONTENT[service, number], answer)))
    if service != "cpg":  # CPG events go through the ring, so their timing varies.
        words += [_event(service, event) for event in channel.take_events(64)]
    return "; ".join(words)


def _without_addresses(answer: tuple[Any, ...]) -> str:
    if isinstance(answer, cfg.NodeStatus):
        answer = answer._replace(links=tuple(link._replace(source="", destination="") for link in answer.links))
    return str(answer)


def _event(service: str, event: bytes) -> str:
    return str(cmap.decode_event(event)) if service == "cmap" else f"event {RESPONSE_HEADER.unpack_from(event)[0]}"
