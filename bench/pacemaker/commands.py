"""The commands that an operator waits for, beside pcs and crmsh: ``python -m bench.pacemaker.commands``.

They run on a healthy, fenced cluster, whose background reader has a current forecast. Each group has three resources. The last
row is the CPU time of monitoring one node: the reader with its tools, and ``serve`` with a scrape every 15 s.
"""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from bench import command_line
from bench.programs import BenchError, require_programs
from bench.report import median_and_range
from bench.usage import processor_time
from corosyncctl.pacemaker.publication import FILE, UNIT
from corosynclab import wait_until
from devtools.campaigns.changes.hosts import hosts
from devtools.stack.cluster import unsettled
from devtools.stack.installation import create, fence_device

SCRAPE: Final = "curl --silent --fail --noproxy '*' http://127.0.0.1:9665/metrics"
COMMANDS: Final = {
    "`status`": "corosyncctl status",
    "`pcs status`": "pcs status",
    "`crm status`": "crm status",
    "`doctor`": "corosyncctl doctor || test $? = 1",  # It may warn of this machine's clock or load.
    "`doctor --ssh`": "corosyncctl doctor --ssh || test $? = 1",
    "`stop --dry-run`": "corosyncctl stop --dry-run node2",
    "`report`": "corosyncctl report --output $(mktemp --directory --tmpdir=/run)/report.tar.gz",
    "a scrape": SCRAPE,
}
SCRAPE_SECONDS: Final = 15
COMMAND_SECONDS: Final = 600


class Cluster:
    """Hosts on which commands are run and timed. They are typed on the first."""

    def __init__(self, members: list[Any]) -> None:
        self.members, self.first, self.groups = members, members[0], 0
        self._environment = "env", f"PATH={self.first.cluster.path}"

    def shell(self, script: str) -> str:
        return str(self.first.run(*self._environment, "bash", "-ec", script, timeout=COMMAND_SECONDS).stdout)

    def start(self) -> None:
        for host in self.members:
            host.reinstall(with_example=False)
            host.install_reader()
            host.systemctl("enable", "pacemaker")
        nodes = " ".join(f"{host.name}={host.node.address}" for host in self.members)
        self.shell(f"corosyncctl setup --name bench {nodes}{' --two-node' if len(self.members) == 2 else ''}")
        self.shell("corosyncctl start --all")
        # The hosts share this machine's load, so each would throttle itself, and together they would overload it.
        self.shell("crm_attribute --name load-threshold --update 10000%; crm_attribute --name batch-limit --update 6")
        for host in self.members:
            create(self.first, "resources", fence_device(f"fence-{host}", host.name, 60, port=host.name))
        self.server = self.first.node.popen(*self._environment, "corosyncctl", "serve")

    def grow(self, resources: int) -> None:
        """Add groups until there are this many resources, and wait for the reader's verdict on them."""
        added = "".join(map(_group, range(self.groups, resources // 3)))
        self.groups = resources // 3
        self.shell(f"cibadmin --modify --scope resources --xml-text '<resources>{added}</resources>'")
        self.shell(f"crm_resource --wait --timeout={COMMAND_SECONDS}s")
        wait_until(lambda: not unsettled({host.name: host for host in self.members}), "a settled cluster", interval=1)
        wait_until(self._has_forecast, "a current forecast", timeout=COMMAND_SECONDS, interval=1)

    def _has_forecast(self) -> bool:
        found = json.loads(self.first.output(f"cat {FILE}") or "{}")
        return bool(found) and not found["problem"] and len(found["workload"]["running"]) == 3 * self.groups

    def seconds(self, command: str) -> float:
        """Time a command on the host, without the time that it takes to enter that."""
        return float(self.shell(f"TIMEFORMAT=%R; {{ time {{ {command}; }} >/dev/null 2>&3; }} 3>&2 2>&1"))

    def monitoring_share(self, scrapes: int) -> float:
        """Return the percentage of a core."""
        pids = [self.server.pid, int(self.first.systemctl("show", "--value", "--property=MainPID", UNIT))]
        began, before = time.monotonic(), processor_time(pids)
        for _ in range(scrapes):
            if "corosync_failover_ready{" not in self.shell(SCRAPE):
                raise BenchError("a scrape has no verdict")
            time.sleep(SCRAPE_SECONDS)
        return 100 * (processor_time(pids) - before) / (time.monotonic() - began)


def _group(number: int) -> str:
    members = (
        f'<primitive id="{name}" class="ocf" provider="pacemaker" type="Dummy">'
        f'<operations><op id="{name}-monitor" name="monitor" interval="300s"/></operations></primitive>'
        for name in (f"{kind}{number}" for kind in ("disk", "address", "service"))
    )
    return f'<group id="group{number}">{"".join(members)}</group>'


@contextmanager
def started(nodes: int) -> Iterator[Cluster]:
    with TemporaryDirectory() as logs, hosts(nodes, Path(logs)) as members:
        cluster = Cluster(members)
        cluster.start()
        yield cluster


def main() -> None:
    """Print a table for each number of resources."""
    parser = argparse.ArgumentParser(prog="bench.pacemaker.commands", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--nodes", type=command_line.count, default=2, help="in the cluster (2)")
    parser.add_argument("--resources", type=command_line.count, nargs="+", default=[9, 90], help="in each table (9 90)")
    parser.add_argument("--repeats", type=command_line.count, default=5, help="runs of each command (5)")
    parser.add_argument("--scrapes", type=command_line.count, default=4, help="over which the CPU time is measured (4)")
    options = parser.parse_args()
    command_line.require_lab()
    require_programs(pcs="pcs", crm="crmsh", curl="curl")
    with started(options.nodes) as cluster:
        for resources in sorted(options.resources):
            cluster.grow(resources)
            runs = [list(map(cluster.seconds, COMMANDS.values())) for _ in range(options.repeats)]
            print(f"\n| {options.nodes} nodes, {3 * cluster.groups} resources | Seconds |\n|---|--:|")
            for label, times in zip(COMMANDS, zip(*runs, strict=True), strict=True):
                print(f"| {label} | {median_and_range(times, 2)} |")
            print(f"| monitoring, % of a core | {cluster.monitoring_share(options.scrapes):.1f} |", flush=True)


if __name__ == "__main__":
    command_line.run_main("bench.pacemaker.commands", main)
