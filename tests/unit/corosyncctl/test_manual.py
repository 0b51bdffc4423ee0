"""corosync.yaml(5) has every setting that the daemon knows, and no other."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from corosyncctl.commands.install import COMMANDS
from corosyncctl.commands.manual import command_page, configuration_page, described_commands, described_settings
from corosyncd.config.schema import SECTIONS
from corosyncd.daemon.children.fork_server import EXIT_ENGINE_FAILED

OLD = {"totem.interface.member", "logging.logging_daemon", "nozzle"}
"""Sections that are accepted for old files, and that nobody should write."""


def test_every_setting_is_described_and_nothing_else() -> None:
    known = {path: set(model.kinds()) - set(model.obsolete) for path, model in SECTIONS.items() if path not in OLD}
    known["logging.logger_subsys"] -= known["logging"]
    described = {path: {key for keys in entries for key in keys} for path, (_about, entries) in described_settings().items()}
    assert described == {path: keys for path, keys in known.items() if keys}


def test_the_page_says_what_a_setting_does_and_what_is_allowed() -> None:
    page = configuration_page()
    assert ".SH TOTEM\n" in page
    assert "3000. An integer number of milliseconds." in page


def test_the_page_of_the_daemon_has_every_exit_status() -> None:
    code = "".join(path.read_text() for path in (Path(__file__).parents[3] / "corosyncd").rglob("*.py"))
    statuses = set(re.findall(r"^(?:EXIT|STATUS)_\w+(?:: Final)? = (\d+)$", code, re.MULTILINE)) - {str(EXIT_ENGINE_FAILED)}
    listed = re.findall(r"^(\d+(?:, \d+)*) ", described_commands()["corosyncd"]["EXIT STATUS"], re.MULTILINE)
    assert len(statuses) > 5
    assert statuses <= set(", ".join(listed).split(", "))


def test_a_page_has_the_usage_the_options_and_what_is_said_of_the_command() -> None:
    assert described_commands().keys() <= COMMANDS.keys()
    text = "usage: corosync-cpgtool [-n]\n\nLists groups.\noptions:\n\t-n\tnames\n"
    headings = re.split(r"^\.SH (.*)\n\.nf\n", command_page("corosync-cpgtool", "list groups", text, {}), flags=re.MULTILINE)[1:]
    assert headings[:6] == [
        *("SYNOPSIS", "corosync\\-cpgtool [\\-n]\n.fi\n"),
        *("DESCRIPTION", "Lists groups.\n.fi\n"),
        *("OPTIONS", "\t\\-n\tnames\n.fi\n"),
    ]
    assert headings[6::2] == ["EXIT STATUS", "SEE ALSO"]


@pytest.mark.extensive  # make test needs no system packages.
def test_the_page_is_sound_roff(tmp_path: Path) -> None:
    assert shutil.which("groff"), "this test needs groff (package groff-base)"
    (tmp_path / "page.5").write_text(configuration_page())
    done = subprocess.run(
        ["groff", "-man", "-Tutf8", "-ww", "-K", "utf8", tmp_path / "page.5"], capture_output=True, text=True, check=True
    )
    assert done.stderr == ""
    assert "fast_failover" in done.stdout
