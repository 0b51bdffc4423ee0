"""Takes the nodes' names from another host's configuration, which need not be valid here."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from corosyncctl.tool import Failed, printable

NodeNames = Mapping[int, list[str]]
"""Each node's name, followed by its addresses."""


def names_in(path: str, data: bytes) -> NodeNames:
    """Return the nodes that have an id. Raises Failed."""
    from corosyncd.config import source, tree  # Imported lazily, because they are slow to load.
    from corosyncd.config.problems import Problems

    def sections(value: tree.Node) -> Iterator[dict[str, str]]:
        if isinstance(value, tree.Mapping):
            yield {key.text: inner.text for key, inner in value.entries if isinstance(inner, tree.Scalar)}
            yield from (each for _, inner in value.entries for each in sections(inner))
        elif isinstance(value, tree.Sequence):
            yield from (each for inner in value.items for each in sections(inner))

    problems = Problems()
    try:
        root = source.parse(path, data, problems)
    except ModuleNotFoundError:
        raise Failed(f"{path} needs PyYAML: pip install pyyaml") from None
    found = {}
    for node in sections(root):
        names = [printable(node[key]) for key in sorted(node) if key == "name" or key.endswith("_addr")]
        if names and node.get("nodeid", "").isdecimal() and len(node["nodeid"]) <= 10:
            found[int(node["nodeid"])] = names
    if problems.errors and not found:
        raise Failed(f"{path} is not a valid configuration (line {problems.errors[0].line})")
    return found
