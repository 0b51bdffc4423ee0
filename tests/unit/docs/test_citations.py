"""Every citation refers to an existing file, and to an existing section, pitfall or title in it.

The forms are ``docs/protocol/totem.md §3.4``, ``docs/protocol/services.md §8 P12`` and ``docs/internals/architecture.md
"Limits"``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.support.checkout import ROOT, tracked_files

PROTOCOL = ROOT / "docs/protocol"
SUFFIXES = {".py", ".md", ".txt", ".toml", ".c", ".yaml", ".example", ".service", ""}

DOCUMENT = re.compile(r"(?<![\w/.(-])docs/[\w/-]+\.\w+")
CITATION = re.compile(
    r"(?<![\w/])(?:docs/)?(?:\w+/)?(?P<page>[\w-]+)\.md"
    r"(?P<targets>(?:(?:,|,? and| to| or)? (?:§\d+(?:\.\d+)*|[PV]\d+\b|\"[^\"]+\"))+)"
)
"""A page, and the sections, pitfalls, vectors or titles that are named behind it."""
_NAMES = r"(?:totem|knet|ipc|services|client-api|config|tools)"
WITHOUT_A_FILE = re.compile(rf"\breference,? {_NAMES}\b|\b{_NAMES} (?:sections? \d|P\d)|\b[Dd]esign[:,]? \"")
"""Forms that name a document and not its file."""
SECTION = re.compile(r"§(\d+(?:\.\d+)*)")
NUMBERED_ROW = re.compile(r"\b[PV]\d+\b")
LINK = re.compile(r"\[[^\]]*\]\((?!https?:)([^)#\s]*)(?:#([^)\s]+))?\)")
HEADING = re.compile(r"^#{1,6} (.+)$", re.MULTILINE)


@cache
def tracked() -> dict[Path, str]:
    """The text files of the repository, but for this one and the samples of stored data."""
    paths = [ROOT / path for path in sorted(tracked_files()) if path.suffix in SUFFIXES and path.parent.name != "stored"]
    return {path: path.read_text("utf-8") for path in paths if path != Path(__file__).resolve()}


@cache
def flowing(text: str) -> str:
    """The text as one line, without links and the signs of comments, so that a citation may be broken anywhere."""
    text = re.sub(r"\s*\n[ \t]*(?:# )?", " ", text)
    return re.sub(r"\[([^\]]*)\]\([^)\s]+\)", r"\1", re.sub(r" +", " ", text))


@cache
def headings(page: Path) -> tuple[str, ...]:
    """The titles of a page, without what stands in code blocks."""
    return tuple(HEADING.findall(re.sub(r"^```.*?^```", "", page.read_text("utf-8"), flags=re.MULTILINE | re.DOTALL)))


def sections(page: Path) -> set[str]:
    """The section numbers of a page: ``### 3.4 GATHER`` is 3.4."""
    return {found[1] for title in headings(page) if (found := re.match(r"(\d+(?:\.\d+)*)\.? ", title))}


def anchors(page: Path) -> set[str]:
    """What a link can name behind ``#``, as the usual renderers of Markdown make it from a title."""
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in headings(page)}


def find_page(name: str, citing: Path) -> Path | None:
    """The page of that name: beside the file that cites it, or in one of the folders of ``docs``."""
    folders = (citing.parent, PROTOCOL, *(ROOT / "docs").glob("*/"))
    return next((folder / f"{name}.md" for folder in folders if (folder / f"{name}.md").is_file()), None)


def unreachable(path: Path, text: str) -> Iterator[str]:
    """The citations in one file that lead nowhere."""
    text = flowing(text)
    yield from (f"{found!r} names no file" for found in WITHOUT_A_FILE.findall(text))
    for document in DOCUMENT.findall(text):
        if not (ROOT / document).is_file():
            yield f"{document}: there is no such file"
    for found in CITATION.finditer(text):
        page, targets = find_page(found["page"], path), found["targets"]
        if page is None:
            yield f"{found[0]}: there is no such page"
            continue
        yield from (f"{found[0]}: no §{number}" for number in SECTION.findall(targets) if number not in sections(page))
        for row in NUMBERED_ROW.findall(re.sub(r'"[^"]*"', "", targets)):
            if not re.search(rf"^(?:\| |\*\*){row}\b", page.read_text("utf-8"), re.MULTILINE):
                yield f"{found[0]}: no {row}"
        titles = headings(page)
        yield from (f"{found[0]}: no title {title!r}" for title in re.findall(r'"([^"]+)"', targets) if title not in titles)


@pytest.mark.extensive
def test_every_citation_leads_to_a_document_and_a_section() -> None:
    wrong = [f"{path.relative_to(ROOT)}: {what}" for path, text in tracked().items() for what in unreachable(path, text)]
    assert not wrong, "\n".join(wrong)


@pytest.mark.extensive
def test_bare_section_numbers_resolve() -> None:
    wrong = []
    for path, text in tracked().items():
        text = flowing(text)
        pages = {find_page(found["page"], path) for found in CITATION.finditer(text)} | {path if path.suffix == ".md" else None}
        known = {number for page in pages if page for number in sections(page)}
        alone = SECTION.findall(CITATION.sub("", text))
        wrong += [f"{path.relative_to(ROOT)}: §{number}" for number in alone if number not in known]
    assert not wrong, "\n".join(wrong)


@pytest.mark.extensive
def test_every_relative_link_between_pages_leads_to_a_file_and_a_title() -> None:
    wrong = []
    for path, text in tracked().items():
        if path.suffix != ".md":
            continue
        for target, anchor in LINK.findall(re.sub(r"^```.*?^```|`[^`\n]*`", "", text, flags=re.MULTILINE | re.DOTALL)):
            aim = path.parent / target if target else path
            if not aim.exists():
                wrong.append(f"{path.relative_to(ROOT)}: {target}: there is no such file")
            elif anchor and aim.suffix == ".md" and anchor not in anchors(aim.resolve()):
                wrong.append(f"{path.relative_to(ROOT)}: {target}#{anchor}: there is no such title")
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize(
    "text",
    [
        "docs/protocol/nowhere.md",
        "docs/protocol/totem.md §3.99",
        "docs/protocol/totem.md §3.4, §99",
        "docs/protocol/totem.md §3.4\n    # and §3.99",
        "docs/protocol/services.md §8 P99",
        'docs/internals/architecture.md "No such title"',
        "configuration.md §99",
        "reference totem",
        "services\n    section 2.2",
        'design "Limits"',
    ],
)
def test_a_citation_that_leads_nowhere_is_found(text: str) -> None:
    assert list(unreachable(ROOT / "corosyncd/totem/ring.py", text))


@pytest.mark.parametrize(
    "text",
    [
        "docs/protocol/totem.md §3.4",
        "docs/protocol/totem.md §3.1 to §3.4 and §6, docs/protocol/services.md §8 P12 and P13",
        'docs/internals/architecture.md "Limits" and\n    "Who owns the map"',
    ],
)
def test_a_citation_that_leads_somewhere_is_not(text: str) -> None:
    assert not list(unreachable(ROOT / "corosyncd/totem/ring.py", text))
