"""The lists in tests/data that pin the interfaces which the user documentation shows."""

import re

from tests.support.checkout import ROOT

ADVICE = "run make pin, and name each removal in the changelog"


def shown(pages, pattern=r"`([\w-]+)`"):
    """Return the matches of a pattern, by default the words in code font, in the manual's pages that match a glob."""
    return {word for page in (ROOT / "docs").glob(pages) for word in re.findall(pattern, page.read_text())}


def read(name):
    return set((ROOT / "tests/data" / name).read_text().splitlines())


def write(name, lines):
    (ROOT / "tests/data" / name).write_text("".join(f"{line}\n" for line in sorted(set(lines))))


def check(name, lines):
    pinned, lines = read(name), set(lines)
    removed, added = sorted(pinned - lines), sorted(lines - pinned)
    assert removed == added == [], f"removed: {removed}, added: {added}; {ADVICE}"
