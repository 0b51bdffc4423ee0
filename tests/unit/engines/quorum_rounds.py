"""Connects clients to the quorum engine, and takes it through a synchronisation round."""

from __future__ import annotations

from coroipc.layouts import encode
from corosyncd.engines.engine import Client
from corosyncd.engines.quorum.engine import QuorumEngine
from corosyncd.engines.testing import FakeHost
from corosyncd.icmap.values import text
from corosyncd.totem.events import RingId
from libquorum import messages
from libquorum.messages import Request

PROVIDER = {"quorum.provider": text("corosync_votequorum")}
RING = RingId(1, 0xD)


def connect(engine: QuorumEngine, model: int | None = None, track: int = 0) -> Client:
    """A client, its model asked for and its tracking started where wanted."""
    client = Client(id(object()), 100, 0, 0)
    engine.client_connected(client)
    if model is not None:
        engine.request(client, Request.MODEL_GETTYPE, encode(messages.ModelGettypeRequest(model)))
    if track:
        engine.request(client, Request.TRACKSTART, encode(messages.TrackstartRequest(track)))
    return client


def events(host: FakeHost, client: Client) -> list[messages.Event]:
    return [messages.decode_event(event) for event in host.take_events(client)]


def round_of(engine: QuorumEngine, members: tuple[int, ...], transitional: tuple[int, ...] = (), ring: RingId = RING) -> None:
    """A configuration and its round, up to the quorum engine's activation."""
    engine.configuration_changed(transitional, members, ring)
    assert engine.sync_process()
    assert engine.sync_activate()
