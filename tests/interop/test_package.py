"""The package for Debian, beside the distribution's: installed, booted, upgraded and removed on machines with systemd.

This builds the pure package for Debian 13. tests/release/test_debian.py repeats the tests with the compiled one.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from devtools.hosts.container import Machine, debian, missing_programs
from tests.support.package_tests import *  # noqa: F403
from tests.support.packaged import DEBIAN, STOCK, migrate

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(900)]

CHECKOUT = Path(__file__).parents[2]
BUILD = """
apt-get update
apt-get build-dep --yes --build-profiles pkg.corosyncd.pure -o APT::Build-Essential=dpkg-dev ./packaging
rm -rf dist
COROSYNCD_COMPILE=0 packaging/debian/build
mv dist/corosyncd_*.deb /root/corosyncd.deb
"""


@pytest.fixture(scope="module")
def installed() -> Iterator[Machine]:
    """A machine that is off, after ``migrate``."""
    missing = missing_programs()
    if missing:
        pytest.fail(f"a machine needs {', '.join(missing)}", pytrace=False)
    with debian("trixie", DEBIAN) as tree, Machine(tree) as machine:
        machine.prepare(BUILD + STOCK, CHECKOUT)
        migrate(machine, "/root/corosyncd.deb")
        yield machine
