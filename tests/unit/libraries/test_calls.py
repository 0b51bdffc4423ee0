"""The client classes against a scripted daemon: calls, errors, events and closing."""

from __future__ import annotations

import asyncio
import inspect
from types import ModuleType
from typing import Any

import pytest

import libcfg
import libcfg.messages
import libcmap
import libcmap.messages as cmap
import libcpg
import libcpg.messages as cpg
import libquorum
import libquorum.messages as quorum
import libvotequorum
import libvotequorum.messages
from coroipc.async_library import AsyncLibrary
from coroipc.errors import BadHandle, InvalidParameter, LibraryError, MessageError, NotExist, Status, TryAgain
from coroipc.layouts import DECLARATIONS, encode, status_response
from coroipc.library import BlockingLibrary
from libcpg import Dispatch
from tests.support.scripted_daemon import OK, Daemon, install


@pytest.fixture
def daemon(monkeypatch: pytest.MonkeyPatch) -> Daemon:
    return install(monkeypatch)


LIBRARIES: list[tuple[ModuleType, type[Any], type[Any]]] = [
    (cmap, libcmap.Cmap, libcmap.AsyncCmap),
    (cpg, libcpg.Cpg, libcpg.AsyncCpg),
    (quorum, libquorum.Quorum, libquorum.AsyncQuorum),
    (libvotequorum.messages, libvotequorum.Votequorum, libvotequorum.AsyncVotequorum),
    (libcfg.messages, libcfg.Cfg, libcfg.AsyncCfg),
]


@pytest.mark.parametrize(("messages", "blocking", "asynchronous"), LIBRARIES, ids=lambda item: item.__name__)
def test_both_classes_offer_the_same_calls_and_every_one_names_its_c_function(
    messages: ModuleType, blocking: type[Any], asynchronous: type[Any]
) -> None:
    def own(cls: type[Any]) -> dict[str, Any]:
        return {name: item for name, item in vars(cls).items() if not name.startswith("_")}

    twins = own(asynchronous)
    assert own(blocking).keys() == twins.keys()
    for name, item in own(blocking).items():
        if not isinstance(item, property):
            assert "C: " in item.__doc__, name
            assert "Raises" in item.__doc__, name
            assert twins[name].__doc__ == f"``{blocking.__name__}.{name}`` for asyncio."
            assert inspect.signature(item).parameters == inspect.signature(twins[name]).parameters


@pytest.mark.parametrize(("messages", "blocking", "asynchronous"), LIBRARIES, ids=lambda item: item.__name__)
def test_every_request_of_a_service_has_its_message(messages: ModuleType, blocking: type[Any], asynchronous: type[Any]) -> None:
    package = blocking.__module__.partition(".")[0]
    requests = {
        declared.identifier
        for kind, declared in DECLARATIONS.items()
        if kind.__module__.startswith(f"{package}.") and kind.__name__.endswith("Request")
    }
    assert requests == set(messages.Request)


def test_an_error_status_becomes_its_exception_and_says_what_was_asked(daemon: Daemon) -> None:
    daemon.answer = lambda request: status_response(1, Status.NOT_EXIST)
    with libcmap.Cmap() as library, pytest.raises(NotExist, match=r"cmap_delete\('some\.key'\)"):
        library.delete("some.key")


def test_the_generic_error_can_come_instead_of_any_response(daemon: Daemon) -> None:
    daemon.answer = lambda request: status_response(0, Status.TRY_AGAIN)
    with libcfg.Cfg() as library, pytest.raises(TryAgain):
        library.ring_status()


@pytest.mark.parametrize("length", [0, 8, 23, 24, 31])
def test_a_response_shorter_than_its_layout_is_an_error_of_the_library(daemon: Daemon, length: int) -> None:
    daemon.answer = lambda request: encode(cpg.LocalResponse(7))[:length]
    with libcpg.Cpg() as library, pytest.raises((MessageError, LibraryError)):
        library.local_nodeid()


def test_a_closed_connection_is_a_bad_handle(daemon: Daemon) -> None:
    library = libcfg.Cfg()
    assert library.fileno() == 42
    library.close()
    library.close()
    assert daemon.closed == 1
    for use in (library.local_nodeid, library.fileno, library.next_event):
        with pytest.raises(BadHandle):
            use()


def test_a_refused_opening_closes_the_connection(daemon: Daemon) -> None:
    daemon.answer = lambda request: status_response(10, Status.NOT_EXIST)
    with pytest.raises(NotExist):
        libcmap.Cmap(7)
    assert daemon.closed == 1


def test_the_model_decides_how_a_quorum_connection_opens(daemon: Daemon) -> None:
    daemon.answer = lambda request: encode(quorum.GettypeResponse(1))
    assert libquorum.Quorum().provider == libquorum.Provider.SET
    assert libquorum.Quorum(libquorum.Model.V0).provider == libquorum.Provider.SET
    assert daemon.ids() == [4, 3]


def test_dispatch_modes_take_one_all_or_go_on_until_close(daemon: Daemon) -> None:
    library = libcfg.Cfg()
    event = libcfg.ShutdownRequested(1)
    seen: list[libcfg.ShutdownRequested] = []
    with pytest.raises(TryAgain):
        library.dispatch(seen.append, Dispatch.ONE_NONBLOCKING)
    daemon.events += [encode(event)] * 6
    assert library.dispatch(seen.append, Dispatch.ONE) == 1
    assert library.dispatch(seen.append, Dispatch.ONE_NONBLOCKING) == 1
    assert library.dispatch(seen.append) == 4
    assert library.dispatch(seen.append) == 0
    assert seen == [event] * 6
    daemon.events += [encode(event)] * 2
    assert library.dispatch(lambda _: library.close(), Dispatch.BLOCKING) == 1
    with pytest.raises(InvalidParameter):
        library.dispatch(seen.append, 5)


def test_an_unknown_event_is_an_error(daemon: Daemon) -> None:
    daemon.events.append(status_response(99))
    with pytest.raises(MessageError, match="99"):
        libcfg.Cfg().next_event()


def test_a_lost_daemon_ends_the_events_with_an_error(daemon: Daemon) -> None:
    with pytest.raises(LibraryError):
        next(libcfg.Cfg().events())


def test_the_asyncio_classes_do_the_same(daemon: Daemon) -> None:
    def answer(request: bytes) -> bytes:
        return encode(cpg.LocalResponse(7)) if request[0] == cpg.Request.LOCAL_GET else OK

    async def program() -> None:
        async with libcpg.AsyncCpg() as library:
            assert await library.local_nodeid() == 7
            await library.join("group")
            await library.mcast(b"x" * (cpg.ATOMIC_MESSAGE_LIMIT + 1))
            await library.mcast(b"short")
            daemon.events.append(encode(cpg.Deliver(b"group", 1, 2, b"hello")))
            async for event in library:
                assert isinstance(event, cpg.Deliver)
                assert event.data == b"hello"
                break
            assert [event async for event in library.events(0)] == []
        with pytest.raises(BadHandle):
            await library.local_nodeid()

    daemon.answer = answer
    asyncio.run(program())
    assert (daemon.ids(), daemon.closed) == ([4, 0, 12, 12, 2, 8], 1)


def test_an_asyncio_connection_is_closed_when_its_opening_is_refused(daemon: Daemon) -> None:
    daemon.answer = lambda request: status_response(5, Status.INVALID_PARAM)

    async def program() -> None:
        with pytest.raises(InvalidParameter):
            await libquorum.AsyncQuorum(9).connect()

    asyncio.run(program())
    assert daemon.closed == 1


def test_the_base_classes_are_what_the_libraries_share() -> None:
    for _, blocking, asynchronous in LIBRARIES:
        assert issubclass(blocking, BlockingLibrary)
        assert issubclass(asynchronous, AsyncLibrary)


def test_setvotes_defaults_to_the_local_node(daemon: Daemon) -> None:
    sent = []
    daemon.answer = lambda request: sent.append(request) or libvotequorum.Info(nodeid=7).encode()
    libvotequorum.Votequorum().setvotes(2)
    assert sent[-1] == encode(libvotequorum.messages.SetvotesRequest(2, 7))
