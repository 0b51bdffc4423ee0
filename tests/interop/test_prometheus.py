"""Debian's Prometheus scrapes a mixed cluster, with the shipped alert rules and dashboard."""

import json
import os
import re
import shutil
import signal
import subprocess
from contextlib import suppress
from http.client import HTTPConnection
from importlib.resources import files
from pathlib import Path
from urllib.parse import urlencode

import pytest
import yaml

from corosynclab import wait_until
from devtools.lab.operated import operated

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(600)]

DATA = files("corosyncctl") / "data" / "monitoring"
RULE_TESTS = Path(__file__).parents[1] / "data" / "monitoring" / "alerts_test.yml"


@pytest.fixture(autouse=True)
def package():
    assert shutil.which("promtool"), "this test needs the package prometheus"


def test_every_rule_passes_its_promtool_test():
    done = subprocess.run(["promtool", "test", "rules", RULE_TESTS], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert set(re.findall(r"alert: (\w+)", (DATA / "alerts.yml").read_text())) == set(
        re.findall(r'alertname="(\w+)"', RULE_TESTS.read_text())
    )


def test_staged_faults_fire_their_alerts_and_the_dashboard_has_data(tmp_path):
    with operated(3, upstream=[2]) as cluster:
        lab = cluster.lab
        lab.start()
        lab.disable_offload()
        for node in lab:
            node.popen(*cluster.command(f"serve --metrics-listen {node.address}:9666"))
        (tmp_path / "rules.yml").write_text(re.sub(r"for: \w+", "for: 2s", (DATA / "alerts.yml").read_text()))
        targets = [{"targets": [f"{node.address}:9666"], "labels": {"instance": f"node{node.number}"}} for node in lab]
        settings = {"global": {"scrape_interval": "4s", "evaluation_interval": "1s"}, "rule_files": ["rules.yml"]}
        settings["scrape_configs"] = [{"job_name": "corosync", "static_configs": targets}]
        (tmp_path / "prometheus.yml").write_text(yaml.safe_dump(settings))
        options = (f"--config.file={tmp_path}/prometheus.yml", f"--storage.tsdb.path={tmp_path}/data", "--log.level=error")
        lab[1].popen("prometheus", *options, "--web.listen-address=127.0.0.1:9090")

        def query(expression):
            with suppress(ConnectionError, ValueError), lab[1].network():  # It is still starting.
                connection = HTTPConnection("127.0.0.1", 9090, timeout=30)
                connection.request("GET", f"/api/v1/query?{urlencode({'query': expression})}")
                return json.load(connection.getresponse())["data"]["result"]
            return []

        def fires(alert, **labels):
            selector = "".join(f', {name}="{value}"' for name, value in labels.items())
            wait_until(
                lambda: query(f'ALERTS{{alertstate="firing", alertname="Corosync{alert}"{selector}}}'), f"{alert} {labels}"
            )

        def recovers():
            lab.wait_ring([1, 2, 3])
            wait_until(lambda: query("count(corosync_link_up == 1) == 12 and sum(corosync_quorate) == 3"), "all links")

        recovers()
        panels = json.loads((DATA / "dashboard.json").read_text())["panels"]
        for expression in (target["expr"] for panel in panels for target in panel["targets"]):
            filled = expression.replace("$cluster", "lab").replace("$__rate_interval", "1m")
            wait_until(lambda filled=filled: query(filled), f"data for {filled}")
        assert query('corosync_info{instance="node2", daemon="Corosync"}')
        assert query('ALERTS{alertstate="firing", alertname!~"Corosync(LinkSlow|Paused)"}') == []  # These two depend on the host.

        lab[3].faults.rule(f"ip saddr {lab.network.subnet(1)} drop")
        fires("LinkDown", instance="node2", peer="node3", link=1)
        lab[3].faults.clear()

        lab.configure(lab[2], totem={"join": 70})
        lab[3].key_file.write_bytes(os.urandom(256))
        fires("ConfigNotInForce", instance="node2")
        fires("KeyNotInForce", instance="node3")
        lab.configure(lab[2])
        lab[3].key_file.write_bytes(lab[1].key_file.read_bytes())

        os.kill(lab[3].pid_of("cfg"), signal.SIGKILL)
        fires("EngineRestarted", instance="node3", engine="cfg")

        with lab[2].faults.pause(), lab[3].faults.pause():
            fires("Down", instance="node2")
            fires("Down", instance="node3")
            fires("NoQuorum", instance="node1")
        recovers()
        fires("Paused", instance="node2")
        fires("Paused", instance="node3")

        lab[2].kill()
        fires("NodeMissing", instance="node1", peer="node2")
        fires("QuorumAtRisk", instance="node3")
        lab[2].start()
        recovers()

        lab[3].faults.rule("meta l4proto udp meta length > 1200 drop")
        fires("LinkMtuShrank", peer="node3")
        lab[3].faults.clear()

        for node in lab:
            lab.configure(node, totem={"token": 100_000})
        assert cluster.ctl(1, "reload")[0] == 0
        with lab[3].faults.pause():
            fires("RingStalled", instance="node1")
            fires("RingStalled", instance="node2")
