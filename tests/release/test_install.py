"""Each way of installing with pip, into a new environment outside the checkout."""

import re
from urllib.parse import quote

import pytest

from tests.release.cache import CHECKOUT, copy_source, shell
from tests.release.interpreters import conda_forge, encrypted_ring, environment


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    """The source distribution, and the wheel that is built from it."""
    folder = tmp_path_factory.mktemp("dist")
    python = environment("/usr/bin/python3", folder)
    copy_source(folder / "source")
    shell('"$PYTHON" -m pip install --quiet build && "$PYTHON" -m build --outdir . ./source', cwd=folder, PYTHON=python)
    return folder


@pytest.mark.parametrize("kind", ["sdist", "wheel", "git"])
def test_pure_build_forms_an_encrypted_ring(dist, tmp_path, kind):
    (sdist,), (wheel,) = dist.glob("*.tar.gz"), dist.glob("*.whl")
    repository = f"git+file://localhost{quote(str(CHECKOUT))}"  # Debian 12's pip rejects a git URL without a host.
    url = {"sdist": sdist.as_uri(), "wheel": wheel.as_uri(), "git": repository}[kind]
    python = environment("/usr/bin/python3", tmp_path)
    shell('"$PYTHON" -m pip install --quiet "corosyncd[daemon,knet,fast] @ $URL"', cwd=tmp_path, PYTHON=python, URL=url)
    assert encrypted_ring(python) == "pure"


def test_documented_commands_install_the_compiled_build(dist, tmp_path):
    """With the newest Python, since the Debian packages compile for the older ones."""
    manual = (CHECKOUT / "docs/start/install.md").read_text()
    commands = re.search(r"### Other distributions\n.*?\n\n((?: {4}[^\n]*\n)+)", manual, re.DOTALL)[1]
    commands = commands.replace("/opt/corosyncd", f"{tmp_path}/venv").replace("python3 ", f"{conda_forge('3.14')} ")
    commands = commands.replace("corosyncctl install", f"corosyncctl install --yes --root {tmp_path}/root")
    shell(f'mkdir source && cd source && tar -xf "$DIST"/*.tar.gz --strip-components 1\n{commands}', cwd=tmp_path, DIST=dist)
    assert encrypted_ring(tmp_path / "venv/bin/python") == "compiled"
    assert "corosyncd" in shell("root/usr/sbin/corosync -v", cwd=tmp_path)
