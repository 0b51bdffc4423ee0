"""The record of the release check: the latest result of each piece, and the commit on which it ran.

A result of the gate counts for one version. The campaigns take a day, so theirs count for a release and all of its candidates.
"""

import json
import subprocess
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

from tests.release.steps import Piece

FILE = "tests/release/ledger.jsonl"
PASSED, FAILED, FLAKY = "passed", "FAILED", "passed, but failed before on the same commit"
UNCOMMITTED = "passed with uncommitted changes, which does not count"


class Entry(NamedTuple):
    piece: str
    version: str
    commit: str
    result: str
    seconds: int
    command: str


def git(root: Path, *arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=root, check=True, capture_output=True, text=True).stdout


def head(root: Path) -> str:
    """Return the current commit, with a plus sign if a file other than the ledger differs from it."""
    changed = git(root, "status", "--porcelain", "--untracked-files=normal", "--", f":!{FILE}*")
    return git(root, "rev-parse", "--short=8", "HEAD").strip() + ("+" if changed else "")


class Ledger:
    """Reads the file for each question, because another run may be recording other steps. Raises ValueError if it is damaged."""

    def __init__(self, root: Path, version: str, gate: Collection[str]) -> None:
        self._file, self.version, self._gate = root / FILE, version, gate

    def find(self, piece: Piece) -> Entry | None:
        entry = self._read().get(piece.name)
        return entry if entry and entry.command == piece.command else None

    def result(self, piece: Piece) -> str:
        return entry.result if (entry := self.find(piece)) else "not run"

    def has_passed(self, piece: Piece) -> bool:
        return self.result(piece) in (PASSED, FLAKY)

    def record(self, piece: Piece, commit: str, passed: bool, seconds: float) -> None:
        last = self.find(piece)
        if not passed:
            result = FAILED
        elif commit.endswith("+"):
            result = UNCOMMITTED
        else:
            result = FLAKY if last and (last.commit, last.result) == (commit, FAILED) else PASSED
        entry = Entry(piece.name, self.version, commit, result, round(seconds), piece.command)
        self._write((self._read() | {piece.name: entry}).values())

    def forget(self, pieces: Iterable[Piece]) -> None:
        names = {piece.name for piece in pieces}
        self._write(entry for entry in self._read().values() if entry.piece not in names)

    def _read(self) -> dict[str, Entry]:
        entries = []
        for number, line in enumerate(self._file.read_text().splitlines() if self._file.exists() else (), 1):
            try:
                entries.append(Entry(**json.loads(line)))
            except (ValueError, TypeError):
                raise ValueError(f"{self._file}:{number}: not a result; delete this line") from None
        return {entry.piece: entry for entry in entries if self._counts(entry)}

    def _counts(self, entry: Entry) -> bool:
        if entry.piece.partition("/")[0] in self._gate:
            return entry.version == self.version
        return entry.version.partition("rc")[0] == self.version.partition("rc")[0]

    def _write(self, entries: Iterable[Entry]) -> None:
        new = self._file.with_suffix(".jsonl.new")
        new.write_text("".join(f"{json.dumps(entry._asdict())}\n" for entry in sorted(entries)))
        new.replace(self._file)
