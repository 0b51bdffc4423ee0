"""A pytest plugin that runs a part of the selected tests. Parts are contiguous, so that they share their fixtures."""

import pytest

from devtools.lab.runner import part_slice


def pytest_addoption(parser):
    parser.addoption("--shard", default="1/1", metavar="PART/PARTS")


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    yield
    part, parts = map(int, config.getoption("shard").split("/"))
    items[:] = items[part_slice(len(items), part, parts)]
