"""The record of the release check: the latest result of each piece, with a hash of its inputs."""

import json
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.release.inputs import Tree, git
from tests.release.steps import Piece

PASSED, FAILED, FLAKY = "passed", "FAILED", "passed, but failed before on the same inputs"


class Entry(NamedTuple):
    piece: str
    result: str
    seconds: int
    commit: str
    """HEAD at the time, with a plus sign if an input had uncommitted changes."""
    inputs: str
    command: str


class Ledger:
    def __init__(self, file: Path) -> None:
        """Raises ValueError if the file is damaged."""
        self._file = file
        self.entries: dict[str, Entry] = {}
        for number, line in enumerate(file.read_text().splitlines() if file.exists() else (), 1):
            try:
                entry = Entry(**json.loads(line))
            except (ValueError, TypeError):
                raise ValueError(f"{file}:{number}: not a result; delete this line") from None
            self.entries[entry.piece] = entry

    def why_stale(self, piece: Piece, tree: Tree) -> str | None:
        """Return why the piece has no result for this tree, or None if it has one."""
        if (entry := self.entries.get(piece.name)) is None:
            return "never run"
        if not entry.inputs:
            return "--again asked for it"
        if entry.command != piece.command:
            return "its command has changed"
        inputs = tree.inputs(piece.command, piece.step.reads)
        if entry.inputs == tree.digest(inputs):
            return None
        if not (changed := _changed_since(entry.commit.rstrip("+"), tree, inputs)):
            return f"its inputs have changed since {entry.commit}"
        return f"{changed[0]}{f' and {len(changed) - 1} more' * (len(changed) > 1)} changed since {entry.commit}"

    def state(self, piece: Piece, tree: Tree) -> str:
        if (why := self.why_stale(piece, tree)) is None:
            return self.entries[piece.name].result
        failed = piece.name in self.entries and self.entries[piece.name].result == FAILED
        return f"stale: {why}{'; its last run failed' * failed}"

    def record(self, piece: Piece, tree: Tree, passed: bool, seconds: float) -> None:
        result = FAILED if not passed else FLAKY if self.state(piece, tree) in (FAILED, FLAKY) else PASSED
        inputs = tree.inputs(piece.command, piece.step.reads)
        commit = git(tree.root, "rev-parse", "--short=8", "HEAD").strip() + "+" * bool(_changed_since("HEAD", tree, inputs))
        self._save(Entry(piece.name, result, round(seconds), commit, tree.digest(inputs), piece.command))

    def expire(self, names: Iterable[str]) -> None:
        """Make the results of these pieces stale."""
        self._save(*(self.entries[name]._replace(inputs="") for name in names))

    def _save(self, *changed: Entry) -> None:
        # Read the file again, because another run may have recorded other steps meanwhile.
        self.entries = Ledger(self._file).entries | {entry.piece: entry for entry in changed}
        new = self._file.with_suffix(".new")
        new.write_text("".join(f"{json.dumps(entry._asdict())}\n" for entry in sorted(self.entries.values())))
        new.replace(self._file)


def _changed_since(commit: str, tree: Tree, inputs: set[str]) -> list[str]:
    try:
        names = git(tree.root, "diff", "--name-only", "-z", "--end-of-options", commit, "--")
    except subprocess.CalledProcessError:  # This clone lacks the commit.
        return []
    return sorted(inputs & tree.untracked.union(names.split("\0")))
