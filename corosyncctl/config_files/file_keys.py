"""Reads a configuration's text as the keys that a daemon would put into its map."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache

from corosyncctl.cluster.prediction import VOTING_KEY, Keys
from corosyncd.config import source
from corosyncd.config.document import read_document
from corosyncd.config.problems import Problems


def keys_of(files: Mapping[str, str]) -> Keys:
    """Return votequorum's keys in the file that a host reads."""
    return {key: value for key, value in all_keys_of(files).items() if VOTING_KEY.match(key)}


def all_keys_of(files: Mapping[str, str]) -> Keys:
    """Return the keys in the file that a host reads. The result is empty if the file cannot be parsed."""
    return next((_parsed(*file) for file in files.items()), {})


@lru_cache(maxsize=16)  # Cached, because most nodes have identical files.
def _parsed(name: str, text: str) -> Keys:
    problems, data = Problems(), text.encode(errors="surrogateescape")
    tree = source.parse(name, data, problems)
    return {} if problems.errors else read_document(tree, problems).values
