"""Each way of installing with pip, into a new environment outside the checkout."""

import re
import textwrap
from urllib.parse import quote

import pytest

from devtools.hosts.container import NAME, Machine
from tests.release.cache import CHECKOUT, TIME_LIMIT, copy_source, debian, shell
from tests.release.interpreters import NEWEST, conda_forge, encrypted_ring, environment

PREREQUISITES = ("systemd-sysv", "dbus", "gcc", "libc6-dev", "python3-dev", "python3-venv")


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    """The source distribution, and the wheel that is built from it."""
    folder = tmp_path_factory.mktemp("dist")
    python = environment("/usr/bin/python3", folder)
    copy_source(folder / "source")
    shell('"$PYTHON" -m pip install --quiet build && "$PYTHON" -m build --outdir . ./source', cwd=folder, PYTHON=python)
    return folder


def install(python, url, **variables):
    shell('"$PYTHON" -m pip install --quiet "corosyncd[daemon] @ $URL"', cwd="/", PYTHON=python, URL=url, **variables)


@pytest.mark.parametrize("kind", ["sdist", "wheel", "git"])
def test_pure_build_forms_an_encrypted_ring(dist, tmp_path, kind):
    (sdist,), (wheel,) = dist.glob("*.tar.gz"), dist.glob("*.whl")
    repository = f"git+file://localhost{quote(str(CHECKOUT))}"  # Debian 12's pip rejects a git URL without a host.
    python = environment("/usr/bin/python3", tmp_path)
    install(python, {"sdist": sdist.as_uri(), "wheel": wheel.as_uri(), "git": repository}[kind], CC="false")
    assert encrypted_ring(python) == "pure"


def test_compiled_wheel_from_the_sdist_installs_without_a_compiler(dist, tmp_path):
    """With the newest Python, since the Debian packages compile for the older ones."""
    python = environment(conda_forge(NEWEST), tmp_path)
    build = 'COROSYNCD_COMPILE=1 "$PYTHON" -m pip wheel --quiet --no-cache-dir --no-deps "$DIST"/*.tar.gz'
    shell(build, cwd=tmp_path, PYTHON=python, DIST=dist)
    (wheel,) = tmp_path.glob("*.whl")
    # Some libraries publish no wheel for this Python, so the manual says to build them.
    libraries = '"$PYTHON" -m pip wheel --quiet --wheel-dir libraries "$WHEEL[daemon]"'
    shell(libraries, cwd=tmp_path, PYTHON=python, WHEEL=wheel)
    install(python, wheel.as_uri(), CC="false", PIP_FIND_LINKS=tmp_path / "libraries", PIP_NO_INDEX=1)
    assert encrypted_ring(python) == "compiled"


def test_the_sdist_builds_the_manual_and_the_wheels(dist, tmp_path):
    """``make deb`` builds from the source distribution in any case."""
    script = 'tar --extract --strip-components 1 --file "$DIST"/*.tar.gz; make docs wheel'
    shell(script, cwd=tmp_path, DIST=dist, PATH=f"{conda_forge(NEWEST).parent}:/usr/bin:/bin", HOME=tmp_path)
    assert sorted(wheel.name.endswith("-any.whl") for wheel in tmp_path.glob("dist/*.whl")) == [False, False, True]


def test_readme_commands_give_a_compiled_cluster_that_starts_at_boot(tmp_path):
    block = re.search(r"^ {4}python3 -m venv /opt.*\n(?: {4}.*\n)+", (CHECKOUT / "README.md").read_text(), re.MULTILINE)[0]
    assert block in (CHECKOUT / "docs/start/install.md").read_text()
    *downloads, last = textwrap.dedent(block).splitlines()
    copy_source(tmp_path)
    with Machine(debian("operator", "trixie", PREREQUISITES)) as node:
        node.prepare("\n".join(downloads), tmp_path, TIME_LIMIT)
        node.boot()
        unattended = node.run("sh", "-c", f"{last} </dev/null", check=False)
        assert unattended.returncode != 0
        assert unattended.stderr.endswith("pass --yes to run without a terminal\n")
        node.run("sh", "-c", f"echo y | {last}")
        assert "is running with 1 node, encrypted" in node.run("corosyncctl", "setup", f"{NAME}=127.0.0.1").stdout
        node.power_off()
        node.boot()
        node.run("corosyncctl", "wait", "--quorate")
        node.run("journalctl", "--sync")
        assert "corosyncd runs compiled" in node.run("journalctl", "--boot", "--unit=corosync").stdout
        node.run("sh", "-euc", "systemctl disable --now corosync; corosyncctl install --remove --yes")
        assert node.run("find", "/etc/systemd", "/usr/sbin", "/usr/share", "-name", "*corosync*").stdout == ""
