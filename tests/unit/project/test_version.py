"""The version has one source, and the documentation cites versions."""

import re
from pathlib import Path

from corosyncctl.agent import portable
from corosyncd import OLDEST_RELEASE, VERSION
from tests.support.checkout import SUPPORTED

ROOT = Path(__file__).parents[3]


def test_the_changelog_starts_with_this_version_and_versions_only_rise():
    headings = re.findall(
        r"^## ((\d+)\.(\d+)\.(\d+)(?:rc(\d+))?) \((?:\d{4}-\d\d-\d\d|unreleased)\)$",
        (ROOT / "CHANGELOG.md").read_text(),
        re.MULTILINE,
    )
    versions = [tuple(float(part or "inf") for part in parts) for _, *parts in headings]  # A release follows its candidates.
    assert headings[0][0] == VERSION
    assert versions == sorted(set(versions), reverse=True)


def test_the_manual_names_the_oldest_release():
    assert f"**{OLDEST_RELEASE} is the oldest release" in (ROOT / "docs/reference/stability.md").read_text()


def test_user_documentation_cites_no_commits():
    pages = [
        *ROOT.glob("*.md"),
        *(page for part in ("start", "howto", "reference") for page in ROOT.glob(f"docs/{part}/**/*.md")),
    ]
    assert [page.name for page in pages if re.search(r"\bcommit `?[0-9a-f]{7}", page.read_text())] == []


def test_the_samples_show_this_release():
    """``make samples`` regenerates them. A candidate may already show the number of its release."""
    text = "".join(page.read_text() for page in (ROOT / "README.md", *ROOT.glob("docs/howto/*.md")))
    samples = "".join(re.findall(r"```console\n.*?```", text, re.DOTALL))
    assert set(re.findall(r"corosyncd (\d[\w.]+)", samples)) in ({VERSION}, {VERSION.partition("rc")[0]})


def test_the_portable_tool_looks_for_every_supported_python():
    assert {f"python{version}" for version in SUPPORTED} <= set(portable._PYTHONS)
