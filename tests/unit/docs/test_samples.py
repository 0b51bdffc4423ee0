"""The pages show the samples that ``make samples`` generates."""

import re

import pytest

from corosyncctl.__main__ import main
from corosyncctl.cluster.timers import STANDARD
from tests.support.checkout import ROOT
from tests.support.samples import ADDRESSES, PAGES, PROMPT, SETUP, abridged, with_sample


def sample(command):
    return (ROOT / PAGES[command]).read_text().partition(f"{PROMPT}{command}\n")[2].partition("```")[0]


@pytest.mark.parametrize("command", PAGES)
def test_sample_has_output_with_only_documentation_addresses(command):
    assert sample(command)
    assert set(re.findall(r"\d+\.\d+\.\d+\.\d+", sample(command))) <= set(ADDRESSES.values())
    assert not re.search(r"/(tmp|home|root|src)/", sample(command))


def test_setup_sample_shows_the_default_timers():
    assert STANDARD.notice() in sample(SETUP), "run make samples"


def test_the_readme_quotes_what_explain_prints(capsys):
    quoted = (ROOT / "README.md").read_text().partition("$ corosyncctl explain logs/\n")[2].partition("```")[0]
    main(["explain", str(ROOT / "tests/data/fences/corosyncd-three-sbd-partition")])
    printed = capsys.readouterr().out
    excerpts = [each.strip() for line in quoted.splitlines() for each in line.split("…")]
    assert excerpts
    assert [each for each in excerpts if each not in printed] == []


def test_only_the_command_s_block_is_rewritten():
    page = f"```console\n{PROMPT}first\nold\n```\ntext\n```console\n{PROMPT}second\nold\n```\n"
    assert with_sample(page, "first", "new \\1\n") == page.replace("old", "new \\1", 1)


def test_only_the_ends_of_a_series_of_passed_checks_are_shown():
    assert abridged("PASS a\nPASS b\nPASS c\nPASS d\nWARN e\nPASS f\n") == "PASS a\n…\nPASS d\nWARN e\nPASS f\n"


def test_missing_block_is_an_error():
    with pytest.raises(ValueError, match="got 0"):
        with_sample("text\n", "first", "new\n")
