"""The pytest fixture ``simulated_cluster``, and the marker ``simulation``, which runs an async test on virtual time.

Each seed is a separate test, so that it has fixtures of its own and can be replayed alone. See ``docs/howto/testing.md``.
"""

from __future__ import annotations

import inspect
import os
import shlex
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast

import pytest

from corosyncd.extras import needs
from corosyncsim.applications.factory import MakeCluster as MakeCluster

if TYPE_CHECKING:
    from corosyncsim.applications.simulation import Simulation

SEEDS_LIMIT: Final = 100_000
"""The most seeds of one test. pytest keeps an item for each in memory."""
_SIMULATION: Final = "_corosyncsim_simulation"
"""The attribute of an item that has its harness. The plugin must also load in a pytest that is too old to have a stash."""
_ZONE: Final = "_corosyncsim_zone"
"""The attribute that an item has while its time zone is in force."""
_USAGE = "@pytest.mark.simulation(seeds=1, time_limit=600)"
_KEYWORDS = {"seeds", "time_limit"}


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("corosyncsim")
    group.addoption("--corosyncsim-seeds", type=int, metavar="N", help="run the tests marked `simulation` with seeds 1 to N")
    group.addoption("--corosyncsim-replay", type=int, metavar="SEED", help="run the tests marked `simulation` with this seed")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "simulation(seeds=1, time_limit=600): run this async test on virtual time, once per seed")


def _can_be_simulated(test: Any) -> bool:
    return "simulated_cluster" in test.fixturenames and inspect.iscoroutinefunction(inspect.unwrap(test.function))


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    marker = metafunc.definition.get_closest_marker("simulation")
    # This plugin loads wherever corosyncd is installed, and a project may have its own marker of that name.
    if marker is None or not (_can_be_simulated(metafunc) or marker.kwargs.keys() & _KEYWORDS):
        return
    count, replay = (metafunc.config.getoption(f"--corosyncsim-{name}") for name in ("seeds", "replay"))
    count = marker.kwargs.get("seeds", 1) if count is None else count
    problem = None
    if marker.args or marker.kwargs.keys() - _KEYWORDS:
        problem = f"expected {_USAGE}, got the arguments {[*marker.args, *marker.kwargs]}"
    elif type(count) is not int or not 1 <= count <= SEEDS_LIMIT:
        problem = f"seeds: expected a count of at least 1 and at most {SEEDS_LIMIT}, got {count!r}"
    elif not _can_be_simulated(metafunc):
        problem = "the marker `simulation` needs an async def test that uses the fixture simulated_cluster"
    if problem:
        pytest.fail(f"{metafunc.definition.nodeid}: {problem}", pytrace=False)
    seeds = range(1, count + 1) if replay is None else [replay]
    metafunc.parametrize("simulated_cluster", seeds, indirect=True, ids=[f"seed{seed}" for seed in seeds])


def _seed_of(item: Any) -> int | None:
    """Return the seed of a test that runs on virtual time."""
    if item.get_closest_marker("simulation") is None or not hasattr(item, "callspec"):
        return None
    seed: int | None = item.callspec.params.get("simulated_cluster")
    return seed


@contextmanager
def _importing_simulator() -> Iterator[None]:
    """Explain a missing package. The imports are lazy, so that the plugin does not slow down projects that do not use it."""
    try:
        with needs("simulator"):
            yield
    except SystemExit as missing:
        raise pytest.fail.Exception(f"simulated_cluster: {missing}", pytrace=False) from None


def _fix_time_zone(item: Any) -> None:
    """Keep one time zone from the item's first fixture to its last finalizer, so that a fixture can choose another."""
    from corosyncsim.applications.clocks import fixed_time_zone

    if not hasattr(item, _ZONE):
        setattr(item, _ZONE, stack := ExitStack())
        stack.callback(delattr, item, _ZONE)
        stack.enter_context(fixed_time_zone())
        item.addfinalizer(stack.close)


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(fixturedef: Any, request: Any) -> Iterator[None]:
    """Give a simulated test's own fixtures its time zone and clocks: those of its start, and for teardown those of its end."""
    if _seed_of(item := request._pyfuncitem) is None:
        yield
        return
    with _importing_simulator():
        from corosyncsim.applications.fixtures import fixture_clocks
        from corosyncsim.applications.sandbox import simulating, this_thread
    if fixturedef.scope != "function":
        with simulating(None):  # It outlives the test, even if another fixture requests it as that runs.
            yield
        return
    _fix_time_zone(item)
    if fixturedef.argname == "simulated_cluster":
        yield
        return

    def begin_teardown() -> None:
        simulation = getattr(item, _SIMULATION, None)
        teardown.enter_context(fixture_clocks(0.0 if simulation is None else simulation.now))

    teardown = ExitStack()
    request.addfinalizer(teardown.close)  # Finalizers run in reverse order, so these two enclose the fixture's own.
    with fixture_clocks(0.0) if this_thread.loop is None else nullcontext():  # The test may request a fixture as it runs.
        yield
    request.addfinalizer(begin_teardown)


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: Any) -> bool | None:
    if (seed := _seed_of(pyfuncitem)) is None:
        return None
    # Look the function up again, because pytest-asyncio may have wrapped the item's own in its event loop.
    test = getattr(pyfuncitem.instance or pyfuncitem.module, pyfuncitem.originalname)
    arguments = {name: pyfuncitem.funcargs[name] for name in pyfuncitem._fixtureinfo.argnames}
    path = os.path.relpath(pyfuncitem.path, pyfuncitem.config.invocation_params.dir)
    replay = shlex.join(["pytest", f"{path}::{pyfuncitem.nodeid.partition('::')[2]}", f"--corosyncsim-replay={seed}"])
    options = {name: value for name, value in pyfuncitem.get_closest_marker("simulation").kwargs.items() if name != "seeds"}
    getattr(pyfuncitem, _SIMULATION).run(partial(test, **arguments), replay, **options)
    return True


def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """Run a seed that has failed a second time, with new fixtures, and add any difference to its report."""
    if (seed := _seed_of(item)) is None:
        return None
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    reports, first = _run(item, nextitem)
    failed = next((report for report in reports if report.when == "call" and report.failed), None)
    if failed is not None and first is not None and first.is_worth_repeating and not item.config.getoption("usepdb", False):
        from corosyncsim.applications.replay import divergence

        _, second = _run(item, nextitem)
        if second is not None and (text := divergence(seed, first.history, second.history)):
            if hasattr(failed.longrepr, "addsection"):
                cast(Any, failed.longrepr).addsection("second run", text)
            else:
                failed.sections.append(("second run", text))
    for report in reports:
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


def _run(item: pytest.Item, nextitem: pytest.Item | None) -> tuple[list[pytest.TestReport], Simulation | None]:
    from _pytest.runner import runtestprotocol  # It is private, so only the simulated tests may depend on it.

    if vars(item).pop("_instance", None) is not None:  # A test that is a method gets a new instance of its class.
        cast(Any, item).obj = None
    reports = runtestprotocol(item, log=False, nextitem=nextitem)
    return reports, vars(item).pop(_SIMULATION, None)


@pytest.fixture
def simulated_cluster(request: pytest.FixtureRequest) -> Iterator[MakeCluster]:
    """Provide a cluster factory. Unless the test runs on virtual time, check the ring and group properties at teardown.

    A violation fails the test with the property's name. It indicates a bug in corosyncd, not in the application.
    """
    seed = _seed_of(request.node)
    with _importing_simulator():
        from corosyncsim.applications.stepped import SteppedHarness

        if seed is not None:
            from corosyncsim.applications.simulation import Simulation

    if seed is None:
        with closing(SteppedHarness()) as harness:
            yield cast(MakeCluster, harness.make_cluster)
    else:
        with closing(Simulation(seed)) as simulation:
            setattr(request.node, _SIMULATION, simulation)
            yield simulation.make_cluster
