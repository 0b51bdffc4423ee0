"""Tests of calls that would end or change pytest's process if they escaped. test_system_calls.py runs them in a child."""

import asyncio
import atexit
import faulthandler
import fcntl
import gc
import locale
import logging
import os
import resource
import signal
import socket
import sys
import threading
import time
from contextlib import suppress
from functools import partial
from importlib import import_module
from os import _exit, abort
from signal import SIGINT, SIGKILL, SIGTERM, SIGUSR1, raise_signal
from signal import signal as set_handler

import pytest

from corosyncsim import SimulationError, simulate
from corosyncsim.applications import exits, system_calls
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary
from tests.simulation.applications.running import run_process

simulation = pytest.mark.simulation


def state():
    os.umask(mask := os.umask(0o077))
    return (
        [signal.getsignal(number) for number in signal.valid_signals()],
        {name: value for name, value in os.environ.items() if not name.startswith("PYTEST")},
        (os.getcwd(), mask, locale.setlocale(locale.LC_ALL), resource.getrlimit(resource.RLIMIT_NOFILE)),
        (sys.getrecursionlimit(), sys.getswitchinterval(), sys.get_int_max_str_digits(), sys.getprofile()),
        (sys.stdout, sys.excepthook, faulthandler.is_enabled(), atexit._ncallbacks(), sys.exception()),
        (socket.getdefaulttimeout(), threading.excepthook, gc.get_threshold()),
    )


@pytest.fixture(autouse=True, scope="module")
def warmed_up(tmp_path_factory):
    """pytest and some modules register an atexit function on first use."""
    tmp_path_factory.getbasetemp()
    run_process(partial(asyncio.to_thread, int))


@pytest.fixture(autouse=True)
def process_is_as_it_was():
    before = state()
    yield
    assert state() == before


async def forever():
    await asyncio.Event().wait()


ABRUPT = {
    "_exit": (partial(_exit, 0), 0),
    "_exit with a status": (partial(os._exit, status=259), 3),
    "abort": (abort, -signal.SIGABRT),
    "raise_signal": (partial(raise_signal, SIGTERM), -SIGTERM),
    "kill": (lambda: os.kill(os.getpid(), SIGKILL), -SIGKILL),
}


async def directly(function):
    function()


async def in_a_callback(function):
    asyncio.get_running_loop().call_soon(function)
    await forever()


async def in_a_task(function):
    await asyncio.gather(directly(function), forever())


PLACES = [directly, in_a_callback, in_a_task, asyncio.to_thread]


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("name", ABRUPT)
def test_abrupt_exit_ends_one_process_without_cleanup(name, place, tmp_path, caplog):
    def end():
        try:
            raise KeyError
        except KeyError:
            try:
                ABRUPT[name][0]()
            finally:
                cleaned.append("finally")
                logging.error("goodbye")
                (tmp_path / "goodbye").write_text("")

    async def main():
        atexit.register(cleaned.append, "atexit")
        try:
            await place(end)
        finally:
            cleaned.append("main")
            raise ValueError("this must not fail the test")

    async def test(make):
        cluster = make(1)
        process, other = cluster.spawn(1, main), cluster.spawn(1, asyncio.sleep, 5, "survived")
        assert (await process.wait(), await other.wait(), cleaned, sys.exception()) == (None, "survived", [], None)
        return process.returncode

    cleaned = []
    assert simulate(test) == ABRUPT[name][1]
    assert (list(tmp_path.iterdir()), caplog.messages) == ([], [])


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("status", [3, "message"])
def test_failing_sys_exit_fails_the_test(place, status):
    with pytest.raises(SystemExit) as caught:
        run_process(partial(place, partial(sys.exit, status)))
    assert caught.value.code == status


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("status", [None, 0])
@simulation
async def test_sys_exit_ends_one_process_after_its_cleanup(simulated_cluster, place, status):
    async def main():
        atexit.register(cleaned.append, "atexit")
        atexit.unregister(atexit.register(cleaned.clear))
        try:
            await place(partial(sys.exit, status))
        finally:
            await asyncio.sleep(1)
            cleaned.append("finally")

    cleaned = []
    process = simulated_cluster(1).spawn(1, main)
    assert (await process.wait(), process.returncode, cleaned) == (None, 0, ["finally", "atexit"])


@simulation
@pytest.mark.parametrize(("end", "status", "logged"), [(_exit, 1, "exits with status 1"), (sys.exit, 0, "exits")])
async def test_former_leader_exits_and_another_leads(simulated_cluster, end, status, logged):
    async def main():
        async with (
            AsyncReplicatedDictionary("jobs", [1, 2, 3], create=True, state_directory="/var/lib/jobs") as jobs,
            AsyncLock(jobs, "leader", on_lost=partial(end, status)),
        ):
            leaders.append(int(socket.gethostname().removeprefix("node")))
            await forever()

    cluster, leaders = simulated_cluster(3), []
    processes = {node: cluster.spawn(node, main) for node in cluster.nodes}
    await cluster.wait_until(lambda: leaders)
    cluster.partition({leaders[0]})
    await cluster.wait_until(lambda: leaders[1:] and not processes[leaders[0]].running)
    assert [process.returncode for process in processes.values() if not process.running] == [status]
    assert any(line.endswith(logged) for line in cluster.log())


def test_failure_and_time_limit_still_count_after_an_abrupt_exit():
    async def test(then, make):
        await make(1).spawn(1, directly, abort).wait()
        await then()

    with pytest.raises(KeyError):
        simulate(partial(test, partial(directly, {}.popitem)))
    with pytest.raises(SimulationError, match="still running"):
        simulate(partial(test, forever), time_limit=5)


@pytest.mark.parametrize("end", [int, sys.exit, abort], ids=["return", "sys.exit", "abort"])
def test_task_that_fails_just_before_its_process_ends_fails_the_test(end):
    async def main():
        tasks.append(asyncio.create_task(directly({}.popitem)))
        await asyncio.sleep(0)
        end()

    tasks = []
    with pytest.raises(KeyError):
        run_process(main)


def test_abrupt_exits_are_limited():
    async def test(make):
        process = make(1).spawn(1, directly, abort)
        for count in range(exits.ABRUPT_EXITS_LIMIT + 1):
            await process.wait()
            counts.append(count + 1)
            process.restart()

    counts = []
    with pytest.raises(SimulationError, match="ended themselves"):
        simulate(test)
    assert max(counts) == exits.ABRUPT_EXITS_LIMIT


@pytest.mark.parametrize("name", ABRUPT)
def test_the_test_itself_cannot_exit(name):
    with pytest.raises(SimulationError, match=r"^(os|signal)\.\w+\(\)"):
        simulate(lambda make: directly(ABRUPT[name][0]))


@simulation
async def test_module_that_is_imported_late_has_the_handlers_and_the_exit_of_its_process(
    simulated_cluster, tmp_path, monkeypatch
):
    (tmp_path / "ends_on_import.py").write_text("import os, signal\nsignal.signal(signal.SIGTERM, print)\nos._exit(4)")
    monkeypatch.syspath_prepend(tmp_path)
    process = simulated_cluster(1).spawn(1, directly, partial(import_module, "ends_on_import"))
    assert (await process.wait(), process.returncode) == (None, 4)


@simulation
@pytest.mark.parametrize(
    ("handler", "returncode"),
    [
        (signal.SIG_IGN, None),
        (signal.SIG_DFL, -SIGTERM),
        (signal.default_int_handler, -SIGINT),
        (lambda number, frame: sys.exit(), 0),
        (lambda number, frame: (set_handler(number, signal.SIG_DFL), raise_signal(number)), -SIGTERM),
    ],
)
async def test_terminate_follows_the_handler_of_that_process(simulated_cluster, handler, returncode):
    async def main(handler):
        assert set_handler(SIGTERM, handler) is signal.SIG_DFL
        assert signal.getsignal(SIGTERM) is handler
        await forever()

    cluster, calls = simulated_cluster(1), []
    process, other = cluster.spawn(1, main, handler), cluster.spawn(1, main, lambda *call: calls.append(call))
    await asyncio.sleep(1)
    process.terminate()
    await asyncio.sleep(1)
    assert (process.returncode, other.running, calls) == (returncode, True, [])


@pytest.mark.parametrize("place", [directly, asyncio.to_thread])
def test_process_receives_its_own_signals(place):
    async def main():
        set_handler(SIGUSR1, lambda number, frame: received.append(number))
        asyncio.get_running_loop().add_signal_handler(SIGTERM, received.append, SIGTERM)
        for number in (SIGUSR1, signal.SIGCHLD, SIGTERM, SIGINT):
            await place(partial(os.kill, os.getpid(), number))
            try:
                await asyncio.sleep(1)
            except asyncio.CancelledError:
                return "cancelled"
        return None

    received = []
    run_process(main)
    assert received == [SIGUSR1, SIGTERM]


@simulation
async def test_sigint_cancels_the_coroutine(simulated_cluster):
    process = simulated_cluster(1).spawn(1, in_a_callback, partial(raise_signal, SIGINT))
    assert (await process.wait(), process.returncode) == (None, -SIGINT)


def test_wrong_handler_is_refused_as_by_python():
    async def main():
        for error, arguments in ((OSError, (SIGKILL, print)), (ValueError, (1000, print)), (TypeError, (SIGTERM, None))):
            with pytest.raises(error):
                set_handler(*arguments)
        with pytest.raises(ValueError, match="main thread"):
            await asyncio.to_thread(set_handler, SIGTERM, print)
        return "done"

    assert asyncio.run(main()) == run_process(main)


SETTINGS = {
    "variable": (partial(os.environ.__setitem__, "ROLE"), partial(os.getenv, "ROLE"), ["one", "two", "test"]),
    "directory": (os.chdir, os.getcwd, ["/dev", "/proc", "/"]),
    "umask": (os.umask, lambda: state()[2][1], [0o001, 0o002, 0o003]),
    "recursion": (sys.setrecursionlimit, sys.getrecursionlimit, [2001, 2002, 2003]),
    "digits": (sys.set_int_max_str_digits, sys.get_int_max_str_digits, [701, 702, 703]),
    "locale": (partial(locale.setlocale, locale.LC_TIME), partial(locale.setlocale, locale.LC_TIME), ["C.utf8", "C", "C.utf8"]),
}


@simulation
@pytest.mark.parametrize("place", [directly, asyncio.to_thread])
@pytest.mark.parametrize("name", SETTINGS)
async def test_each_process_has_its_own_settings(simulated_cluster, name, place):
    async def main(*own):
        for value in own:
            await place(partial(change, value))
        await asyncio.sleep(1)
        return read()

    cluster, (change, read, (one, two, inherited)) = simulated_cluster(1), SETTINGS[name]
    change(inherited)
    processes = [cluster.spawn(1, main, one), cluster.spawn(1, main, two), cluster.spawn(1, main)]
    assert [*[await process.wait() for process in processes], read()] == [one, two, inherited, inherited]


@simulation
@pytest.mark.parametrize(
    "change",
    [
        os.environ.clear,
        faulthandler.disable,
        partial(sys.setswitchinterval, 1),
        partial(sys.setprofile, lambda *event: None),
        partial(setattr, sys, "excepthook", print),
        partial(setattr, sys, "stdout", None),
        partial(setattr, threading, "excepthook", print),
        partial(socket.setdefaulttimeout, 1),
        partial(gc.set_threshold, 50_000),
        lambda: (os.chdir("/"), abort()),
    ],
)
async def test_change_does_not_outlive_the_test(simulated_cluster, change):
    """The fixture ``process_is_as_it_was`` compares."""
    process = simulated_cluster(1).spawn(1, directly, change)
    await process.wait()
    assert process.returncode in (0, -signal.SIGABRT)


def test_process_cannot_change_the_garbage_collection():
    """Its timing depends on earlier tests. Libraries disable it around a large allocation, and then enable it."""

    async def main():
        gc.disable()
        gc.enable()
        gc.freeze()
        return gc.isenabled(), any(each is main for each in gc.get_objects())

    assert (run_process(main), gc.isenabled()) == ((False, True), True)


def with_wrong_arguments(function):
    """Call a function so that it cannot change the host if it escapes. Python checks some numbers of arguments first."""
    try:
        function()
    except TypeError:
        function(None)


def refused_functions():
    for modules in system_calls._REFUSED.values():
        for module, names in modules.items():
            yield from (getattr(import_module(module), name) for name in names.split() if hasattr(import_module(module), name))


REFUSED = {
    **{function.__name__: partial(with_wrong_arguments, function) for function in refused_functions()},
    "execv": partial(os.execl, "/bin/true", "true"),
    "execve": partial(os.execle, "/bin/true", "true", {}),
    "kill": lambda: os.kill(os.getpid(), 0),
    "raise_signal": partial(raise_signal, signal.SIGSTOP),
    "close": partial(os.close, 1),
    "dup2": partial(os.dup2, 0, 2),
    "set_blocking": partial(os.set_blocking, 1, False),
    "open": lambda: os.fdopen(sys.stdout.fileno(), "w"),
    "prlimit": partial(resource.prlimit, 0, resource.RLIMIT_NOFILE, (100, 100)),
}


@pytest.mark.parametrize("name", REFUSED)
def test_refusal_names_the_call_and_fails_the_test_even_if_caught(name):
    async def main():
        with suppress(Exception):
            REFUSED[name]()

    with pytest.raises(SimulationError, match=rf"^(\w+\.)?{name}\(\): "):
        run_process(main)


def test_ordinary_use_of_files_and_limits_is_not_refused(tmp_path):
    async def main():
        descriptor = os.open(tmp_path / "file", os.O_CREAT | os.O_WRONLY)
        os.dup2(1, copy := os.dup(descriptor))
        os.close(copy)
        with os.fdopen(descriptor, "w") as file, open(1, "w", closefd=False):
            fcntl.flock(file, fcntl.LOCK_EX)
        return resource.prlimit(0, resource.RLIMIT_NOFILE)

    assert run_process(main) == resource.getrlimit(resource.RLIMIT_NOFILE)


@simulation
async def test_pytest_may_switch_its_capture(simulated_cluster, capfd):
    with capfd.disabled():
        time.monotonic()
    print("captured")
    assert capfd.readouterr().out == "captured\n"
