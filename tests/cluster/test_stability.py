"""Pins the operators' interfaces of docs/reference/stability.md. ``make pin`` updates the list."""

import re
import tempfile
from typing import is_typeddict

import pytest

from corosyncctl.cluster.in_force import in_force
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.model.findings import IDS
from corosyncctl.monitor.metrics import METRICS
from corosyncctl.monitor.server import metrics_route, page_routes
from corosyncd.config import schema
from corosyncd.config.load import load
from corosynclab import Lab
from devtools import json_outputs
from libcmap import Cmap, Map, ValueType
from tests.support import pinned
from tests.support.log_calls import calls

PINNED = "operator_interfaces.txt"
MINIMAL = """
totem: {version: 2, cluster_name: a, crypto_cipher: none}
quorum: {provider: corosync_votequorum}
nodelist: {node: [{name: a, nodeid: 1, ring0_addr: 127.0.0.1}]}
"""
ALWAYS_PRESENT = re.compile(r"stats\.(srp|pg|net|knet\.(handle|node2)|services\.dropped)\.|stats\.(totem|daemon)\.\w+$")
RUNTIME = re.compile(r"runtime\.(daemon|config\.totem|members\.1|votequorum)\.")


def settings(lab):
    shown = pinned.shown("reference/settings.md", r"\w+")
    for path, section in schema.SECTIONS.items():
        yield from (f"setting {path}.{name}" for name in section.settings() if name in shown)
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        print(f"{MINIMAL}system: {{state_dir: '{lab[1].state}'}}", file=file, flush=True)  # The default one needs root.
        loaded = load(file.name, hint="1")
    assert loaded.errors == []
    values = in_force(loaded)
    yield from (f"default {key} {value}" for key, (value, written) in values.items() if written is None and "_dir" not in key)


def outputs():
    yield from (" ".join(("metric", name, *labels)) for name, (_, labels) in METRICS.items())
    yield from (f"route {route.path}" for route in (metrics_route(None), *page_routes(None)))
    yield from (f"finding {name}" for name in IDS)
    yield from (f"check {name}" for name in RULES)
    shown = pinned.shown("howto/monitoring.md")
    yield from (" ".join(("event", name, *sorted(shown & fields))) for name, fields, _ in calls() if name in shown)
    for module in (json_outputs.cluster, json_outputs.configuration, json_outputs.diagnosis):
        for kind in filter(is_typeddict, vars(module).values()):
            yield " ".join(("json", kind.__name__, *kind.__annotations__))


def keys(lab):
    """The manual refers to cmap_keys(8) for Corosync's keys, and gives only examples of the reasons for a drop."""
    shown = pinned.shown("reference/statistics.md")
    for kind, wanted in ((Map.ICMAP, RUNTIME), (Map.STATS, ALWAYS_PRESENT)):
        with Cmap(kind, instance=lab[1].instance) as cmap:
            for key, value in cmap.items():
                if wanted.match(key) and (".dropped." not in key or key.rpartition(".")[2] in shown):
                    yield f"{key} {ValueType(value.kind).name}"


@pytest.mark.extensive
def test_no_pinned_interface_has_changed(cluster):
    # Other tests of the shared cluster can leave further keys behind.
    pinned.check(PINNED, [*settings(cluster), *outputs(), *pinned.read(PINNED).intersection(keys(cluster))])


if __name__ == "__main__":
    with Lab(3) as started:
        started.start()
        pinned.write(PINNED, [*settings(started), *outputs(), *keys(started)])
