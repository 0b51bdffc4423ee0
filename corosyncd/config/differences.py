"""Compares configurations, ignoring their file formats and the order of their nodes."""

from __future__ import annotations

from typing import NamedTuple

from corosyncd.config import knet
from corosyncd.config.document import Document

_NODE = "nodelist.node."


class Difference(NamedTuple):
    """A key and its value in each configuration, which is "" if the key is absent."""

    key: str
    values: tuple[str, ...]


def comparable(document: Document) -> dict[str, str]:
    """Flatten a freshly read document to textual keys and values. Nodes are identified by name, or failing that by id."""
    labels = {str(entry.position): entry.name or str(entry.node_id or entry.position) for entry in document.nodes}
    found = {}
    for key, value in document.values.items():
        if key.startswith(_NODE):
            position, _, rest = key.removeprefix(_NODE).partition(".")
            key = f"{_NODE}{labels.get(position, position)}.{rest}"
        found[key] = str(value.python())
    found |= {f"uidgid.{kind}.{scalar.text}": "yes" for kind, scalar in document.users}
    if knet.used(document):
        # Compare the effective values: the formats have different defaults, and secauth is shorthand for both keys.
        found["totem.crypto_cipher"], found["totem.crypto_hash"] = knet.encryption(document)
        found.pop("totem.secauth", None)
    return found


def differences(*configurations: dict[str, str]) -> list[Difference]:
    """Return the keys whose values differ, in order of first appearance."""
    keys = dict.fromkeys(key for configuration in configurations for key in configuration)
    rows = [Difference(key, tuple(configuration.get(key, "") for configuration in configurations)) for key in keys]
    return [row for row in rows if len(set(row.values)) > 1]
