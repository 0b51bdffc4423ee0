"""Pins the operators' interfaces of docs/reference/stability.md. After an addition, run this file as a script."""

import re
import tempfile
from pathlib import Path

from corosyncctl.cluster.in_force import in_force
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.model.findings import IDS
from corosyncctl.monitor.metrics import METRICS
from corosyncctl.monitor.server import metrics_route, page_routes
from corosyncd.config import schema
from corosyncd.config.load import load
from corosyncd.log.catalog import CATALOG
from corosynclab import Lab
from libcmap import Cmap, Map, ValueType

PINNED = Path(__file__).parents[1] / "data/operator_interfaces.txt"
MINIMAL = """
totem: {version: 2, cluster_name: a, crypto_cipher: none}
quorum: {provider: corosync_votequorum}
nodelist: {node: [{name: a, nodeid: 1, ring0_addr: 127.0.0.1}]}
"""
ALWAYS_PRESENT = re.compile(r"stats\.(srp|pg|net|knet\.(handle|node2)|services\.dropped)\.|stats\.(totem|daemon)\.\w+$")
RUNTIME = re.compile(r"runtime\.(daemon|config\.totem|members\.1|votequorum)\.")


def fields(template):
    """Return the fields that an event's text uses. test_catalog.py checks that every call passes them."""
    return re.findall(r"\{(\w+)", "".join(part if isinstance(part, str) else part.then + part.otherwise for part in template))


def interfaces(lab):
    yield from (f"setting {path}.{name}" for path, section in schema.SECTIONS.items() for name in section.settings())
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        print(f"{MINIMAL}system: {{state_dir: '{lab[1].state}'}}", file=file, flush=True)  # The default one needs root.
        loaded = load(file.name, hint="1")
    assert loaded.errors == []
    values = in_force(loaded)
    yield from (f"default {key} {value}" for key, (value, written) in values.items() if written is None and "_dir" not in key)
    yield from (" ".join(("metric", name, *labels)) for name, (_, labels) in METRICS.items())
    yield from (f"route {route.path}" for route in (metrics_route(None), *page_routes(None)))
    yield from (f"finding {name}" for name in IDS)
    yield from (f"check {name}" for name in RULES)
    yield from (f"event {name}" for name in CATALOG)
    yield from (f"event {name} {field}" for name, entry in CATALOG.items() for field in fields(entry.template))
    with Cmap(instance=lab[1].instance) as keys:
        yield from (f"{key} {ValueType(value.kind).name}" for key, value in keys.items() if RUNTIME.match(key))
    with Cmap(Map.STATS, instance=lab[1].instance) as statistics:
        yield from (f"{key} {ValueType(value.kind).name}" for key, value in statistics.items() if ALWAYS_PRESENT.match(key))


def test_no_pinned_interface_has_changed(cluster):
    assert set(PINNED.read_text().splitlines()) - set(interfaces(cluster)) == set()


if __name__ == "__main__":
    with Lab(2) as started:
        started.start()
        PINNED.write_text("".join(f"{line}\n" for line in sorted({*PINNED.read_text().splitlines(), *interfaces(started)})))
