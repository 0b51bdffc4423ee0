"""For users: pytest's fixture ``local_cluster``, clusters of real daemons to test a program against."""

from __future__ import annotations

import sys
from collections.abc import Generator, Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, Protocol

import pytest

from corosyncd.extras import needs

if TYPE_CHECKING:
    from corosynclab.lab import Lab


class MakeLab(Protocol):
    """What the fixture gives."""

    def __call__(self, nodes: int = 3, **sections: Any) -> Lab:
        """A ``Lab`` whose nodes run and are one cluster; the arguments are the lab's. Raises LabError."""
        ...


@pytest.fixture
def local_cluster() -> Iterator[MakeLab]:
    """Makes clusters that end with the test. A daemon that misbehaves fails the test: that is a fault of corosyncd."""
    # Imported here, so that pytest starts as quickly in projects that have the plugin and do not use it.
    try:
        with needs("daemon"):
            from corosynclab.lab import Lab
    except SystemExit as missing:
        raise pytest.fail.Exception(f"local_cluster: {missing}", pytrace=False) from None

    with ExitStack() as stack:

        def make(nodes: int = 3, **sections: Any) -> Lab:
            lab = stack.enter_context(Lab(nodes, **sections))
            lab.start()
            return lab

        yield make


@pytest.hookimpl(hookwrapper=True)  # pluggy before 1.1 rejects wrapper=True, and this module is loaded by every pytest run.
def pytest_runtest_makereport() -> Generator[None, Any, None]:
    """Add what the daemons wrote to the report of a test that failed."""
    outcome = yield
    lab_class = getattr(sys.modules.get("corosynclab.lab"), "Lab", None)
    if lab_class is not None and outcome.excinfo is None and (report := outcome.get_result()).failed:
        report.sections += [(f"logs of {lab.name}", lab.logs()) for lab in lab_class.existing]
