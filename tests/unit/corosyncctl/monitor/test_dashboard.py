"""The Grafana dashboard must not look healthy without data. tests/interop/test_prometheus.py runs its queries."""

import json
import re
from importlib.resources import files

from corosyncctl.diagnose.model.findings import IDS

DATA = files("corosyncctl") / "data" / "monitoring"


def test_summary_panels_show_only_the_present_and_are_red_without_data():
    stats = [each for each in json.loads((DATA / "dashboard.json").read_text())["panels"] if each["type"] == "stat"]
    assert {target.get("instant") for panel in stats for target in panel["targets"]} == {True}
    assert {panel["fieldConfig"]["defaults"]["thresholds"]["steps"][0]["color"] for panel in stats} == {"red"}


def test_the_alert_on_findings_names_existing_ids():
    names = "|".join(re.findall(r'corosync_finding\{id=~"([^"]+)"', (DATA / "alerts.yml").read_text()))
    assert set(names.split("|")) <= IDS.keys()
