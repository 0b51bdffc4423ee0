"""A pytest plugin for campaigns, which are tests that draw their case from a seed. CONTRIBUTING.md has an example.

``@pytest.mark.campaign(seeds=N)`` runs a test once for each of the release's first N seeds, or for those of ``--seeds``.
With ``cases=SEQUENCE``, consecutive seeds take the cases in turn, through the fixture ``case``.
With ``alone=PREDICATE``, the seeds or cases that satisfy it get the marker ``alone``.

Tests with that marker run last, when no other xdist worker is busy. They include those that judge a whole campaign, by the
``tally`` of its seeds. Each worker holds a shared lock for as long as it has other tests, and ``alone`` takes it exclusively.
"""

import argparse
import fcntl
import json
import os
import re
import shlex
import tempfile
import zlib
from contextlib import suppress
from pathlib import Path

import pytest

import corosyncd
from tests.support.checkout import ROOT

SEEDS_LIMIT = 100_000
TIMEOUT_SECONDS = 3600
"""The time limit of a seed, in addition to twice ``--minutes``."""
LOGS = ROOT / "build/campaigns"
_LOCK = pytest.StashKey[int]()


def first_seed(version):
    """Return the first seed of a release and of its candidates. It is above those that are pinned in tests."""
    return 10_000 + zlib.crc32(version.partition("rc")[0].encode()) % 900_000


def _seeds(text):
    first, _, last = text.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    if not 1 <= len(seeds) <= SEEDS_LIMIT:
        raise argparse.ArgumentTypeError(f"expected a seed, or a range of at most {SEEDS_LIMIT} such as 1-20, got {text}")
    return seeds


def _minutes(text):
    if not 0 < float(text) < float("inf"):
        raise argparse.ArgumentTypeError(f"expected a positive number, got {text}")
    return float(text)


def pytest_addoption(parser):
    group = parser.getgroup("campaigns")
    group.addoption("--seeds", type=_seeds, metavar="FIRST[-LAST]", help="the seeds of each campaign (default: the gate's)")
    group.addoption("--minutes", type=_minutes, help="the duration of each seed, in the campaigns that run for a time")


def pytest_generate_tests(metafunc):
    marker = metafunc.definition.get_closest_marker("campaign")
    assert marker is None or not marker.args, "campaign takes only keyword arguments, such as seeds=2"
    if marker is None or "seeds" not in marker.kwargs:
        return
    first = first_seed(corosyncd.VERSION)
    seeds = metafunc.config.getoption("seeds") or range(first, first + marker.kwargs["seeds"])
    cases, needs_host = marker.kwargs.get("cases"), marker.kwargs.get("alone", lambda _: False)

    def parameter(seed):
        case = _case_of(cases, seed) if cases else seed
        name = re.sub(r"[^\w.]+", "-", f"{seed}-{case}") if cases else None  # make passes the id through a shell.
        return pytest.param(seed, id=name, marks=pytest.mark.alone if needs_host(case) else ())

    metafunc.parametrize("seed", [parameter(seed) for seed in (seeds[: len(cases)] if cases else seeds)])


def _case_of(cases, seed):
    return cases[(seed - 1) % len(cases)]


@pytest.fixture
def case(request, seed):
    """The one of the marker's ``cases`` whose turn it is."""
    return _case_of(request.node.get_closest_marker("campaign").kwargs["cases"], seed)


@pytest.fixture
def minutes(request):
    """The value of ``--minutes``, or else the marker's ``minutes``."""
    return request.config.getoption("minutes") or request.node.get_closest_marker("campaign").kwargs["minutes"]


@pytest.fixture
def logs(request, record_property):
    """A new directory for the files that explain a failure. Unlike ``tmp_path``, it outlasts later runs, unless it is empty."""
    LOGS.mkdir(parents=True, exist_ok=True)
    folder = Path(tempfile.mkdtemp(prefix=f"{request.path.stem.removeprefix('test_')}-", dir=LOGS))
    record_property("logs", str(folder))
    yield folder
    with suppress(OSError):
        folder.rmdir()


class Tally:
    """What the tests of one file have reported in this run, on all workers."""

    def __init__(self, path):
        self._path = path
        path.touch()

    def add(self, **facts):
        with self._path.open("a") as file:
            file.write(f"{json.dumps(facts)}\n")

    def read(self):
        return [json.loads(line) for line in self._path.read_text().splitlines()]


@pytest.fixture
def tally(request, tmp_path_factory):
    return Tally((_shared_folder(request.config) or tmp_path_factory.getbasetemp()) / f"{request.path.stem}.jsonl")


def _shared_folder(config):
    """Return the temporary directory that xdist's workers share, or None if this process is not one of them."""
    return Path(config.option.basetemp).parent if hasattr(config, "workerinput") else None


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    for item in items:
        if item.get_closest_marker("campaign"):
            item.add_marker(pytest.mark.gate)
            item.add_marker(pytest.mark.timeout(TIMEOUT_SECONDS + 120 * (config.getoption("minutes") or 0)))
            item.user_properties.append(("repeat", _command(item)))
    yield
    items.sort(key=lambda item: item.get_closest_marker("alone") is not None)


def _command(item):
    """Return the command that repeats a seed, or the whole file for a test that judges its tally."""
    test, seeds = os.path.relpath(item.path, ROOT), item.config.getoption("seeds")
    variables = {"TESTS": f"{test}::{item.name}"}
    if "seed" in item.fixturenames:
        variables["SEEDS"] = item.callspec.params["seed"]
    elif "tally" in item.fixturenames:
        variables = {"TESTS": test, "SEEDS": seeds and f"{seeds[0]}-{seeds[-1]}"}
    if "minutes" in item.fixturenames:
        variables["MINUTES"] = item.config.getoption("minutes")
    if (build := Path(corosyncd.__file__).resolve().parents[1]) != ROOT:
        variables["BUILD"] = os.path.relpath(build, ROOT)
    words = (f"{name}={shlex.quote(str(value))}" for name, value in variables.items() if value is not None)
    return f"make campaign {' '.join(words)}"


@pytest.hookimpl(tryfirst=True)  # xdist starts to schedule once every worker has been through this hook.
def pytest_collection_finish(session):
    if (folder := _shared_folder(session.config)) and any(item.get_closest_marker("alone") for item in session.items):
        session.stash[_LOCK] = os.open(folder / "alone.lock", os.O_RDONLY | os.O_CREAT)
        fcntl.flock(session.stash[_LOCK], fcntl.LOCK_SH)


@pytest.hookimpl(wrapper=True, tryfirst=True)  # The wait must not count towards the test's time limit.
def pytest_runtest_protocol(item):
    if _LOCK in item.session.stash:
        fcntl.flock(item.session.stash[_LOCK], fcntl.LOCK_EX if item.get_closest_marker("alone") else fcntl.LOCK_SH)
    return (yield)


def pytest_sessionfinish(session):
    if _LOCK in session.stash:
        fcntl.flock(session.stash[_LOCK], fcntl.LOCK_UN)


def pytest_terminal_summary(terminalreporter):
    for report in (*terminalreporter.getreports("failed"), *terminalreporter.getreports("error")):
        properties = dict(getattr(report, "user_properties", ()))
        if "repeat" in properties:
            terminalreporter.line(f"To repeat: {properties['repeat']}")
            if os.path.isdir(properties.get("logs", "")):
                terminalreporter.line(f"     Logs: {properties['logs']}")
