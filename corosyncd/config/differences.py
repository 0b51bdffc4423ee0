"""What two configurations say differently, whatever their formats and the order of their nodes."""

from __future__ import annotations

from typing import NamedTuple

from corosyncd.config import knet
from corosyncd.config.document import Document

_NODE = "nodelist.node."


class Difference(NamedTuple):
    """One key and its values; "" where a configuration lacks it."""

    key: str
    values: tuple[str, ...]


def comparable(document: Document) -> dict[str, str]:
    """Keys and their values as texts, right after ``read_document``. Nodes go by their names, or else by their ids."""
    labels = {str(entry.position): entry.name or str(entry.node_id or entry.position) for entry in document.nodes}
    found = {}
    for key, value in document.values.items():
        if key.startswith(_NODE):
            position, _, rest = key.removeprefix(_NODE).partition(".")
            key = f"{_NODE}{labels.get(position, position)}.{rest}"
        found[key] = str(value.python())
    found |= {f"uidgid.{kind}.{scalar.text}": "yes" for kind, scalar in document.users}
    if knet.used(document):
        # One format has a default for them, and the other none; secauth stands for both.
        found["totem.crypto_cipher"], found["totem.crypto_hash"] = knet.encryption(document)
        found.pop("totem.secauth", None)
    return found


def differences(*configurations: dict[str, str]) -> list[Difference]:
    """The keys whose values are not the same everywhere, in the order of the first configuration that has them."""
    keys = dict.fromkeys(key for configuration in configurations for key in configuration)
    rows = [Difference(key, tuple(configuration.get(key, "") for configuration in configurations)) for key in keys]
    return [row for row in rows if len(set(row.values)) > 1]
