"""Fixtures for the interop tests: a check for root and the required packages, and a ring of three daemons."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from corosynclab import Lab
from corosynclab.namespaces import missing_requirements
from devtools.lab.transcripts import compile_participant
from libcmap import Cmap
from tests.interop.clients import NODES, Clients
from tests.interop.labs import running_lab

DAEMONS = ("upstream", "corosyncd")
"""Tests that use ``lab`` run against both."""
SLOWEST = ("tools", "votequorum", "mixed_rings", "pacemaker", "knet", "live_settings")


def pytest_collection_modifyitems(items):
    """Start the slowest files first, so that no worker is left with one of them while the others are idle."""
    rank = {Path(__file__).with_name(f"test_{name}.py"): index for index, name in enumerate(SLOWEST)}
    items.sort(key=lambda item: rank.get(item.path, len(rank)))


@pytest.fixture(scope="session", autouse=True)
def requirements() -> None:
    """Fail if a requirement is missing, because a skip would look like success."""
    missing = missing_requirements()
    if missing:
        pytest.fail(f"interop tests need {'; '.join(missing)}", pytrace=False)


@pytest.fixture(scope="session")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """participant.c, compiled against the distribution's libcpg."""
    return compile_participant(tmp_path_factory.mktemp("participant"))


@pytest.fixture(scope="module", params=DAEMONS)
def lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    """A ring of three daemons of one kind."""
    with running_lab(len(NODES), upstream=NODES if request.param == "upstream" else ()) as lab:
        yield lab


@pytest.fixture
def clients(lab: Lab) -> Iterator[Clients]:
    with contextlib.ExitStack() as stack:
        yield Clients(lab, stack)


@pytest.fixture
def cmap(clients: Clients) -> Iterator[Cmap]:
    """A connection to node 1's map. Keys under ``lab.`` are deleted after the test."""
    library = clients.open(Cmap)
    yield library
    for entry in list(library.iterate("lab.")):
        library.delete(entry.key)
