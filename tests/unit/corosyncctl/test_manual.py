"""The committed man pages are complete and render cleanly. ``make docs`` checks that they match their source."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from corosyncctl.commands.arguments import COMMANDS as SUBCOMMANDS
from corosyncctl.commands.install import COMMANDS, items
from corosyncd.daemon.children.fork_server import EXIT_ENGINE_FAILED

ROOT = Path(__file__).parents[3]
PAGES = ROOT / "corosyncctl/data/man"


def text(page):
    return re.sub(r"\\f[BIPR]|\\[&%:]?", "", (PAGES / page).read_text())


@pytest.mark.extensive
def test_every_command_and_file_format_gets_a_page(tmp_path):
    installed = {item.path for item in items(tmp_path, openrc=False)}
    pages = {"man5/corosync.yaml.5", "man5/corosync.conf.5", *(f"man8/{name}.8" for name in COMMANDS)}
    assert {tmp_path / "usr/share/man" / page for page in pages} <= installed


def test_settings_show_their_type_reload_class_and_transport():
    page = text("corosync.yaml.5")
    assert "Value: an integer number of milliseconds. Default: 3000. Reload: applied live.\n" in page
    assert "Value: knet, udpu, udp. Default: knet. Reload: refused.\n" in page
    assert "Reload: needs a restart. Transport: udp.\n" in page


def test_corosyncctl_page_has_every_subcommand():
    assert [name for name in SUBCOMMANDS if f"corosyncctl {name} [-h]" not in text("corosyncctl.8")] == []


@pytest.mark.extensive
def test_the_page_of_the_daemon_has_every_exit_status():
    code = "".join(path.read_text() for path in (ROOT / "corosyncd").rglob("*.py"))
    statuses = set(re.findall(r"^(?:EXIT|STATUS)_\w+(?:: Final)? = (\d+)$", code, re.MULTILINE)) - {str(EXIT_ENGINE_FAILED)}
    listed = re.findall(r"^(\d+(?:, \d+)*): ", text("corosyncd.8"), re.MULTILINE)
    assert len(statuses) > 5
    assert statuses <= set(", ".join(listed).split(", "))


@pytest.mark.extensive  # make test needs no system packages.
@pytest.mark.parametrize("page", sorted(path.name for path in PAGES.iterdir()))
def test_page_renders_without_warnings(page):
    assert shutil.which("groff"), "this test needs groff (package groff-base)"
    command = ["groff", "-man", "-Tutf8", "-P-cbou", "-ww", "-K", "utf8", PAGES / page]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert done.stderr == ""
    assert "SEE ALSO" in done.stdout
