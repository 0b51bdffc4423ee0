"""The commands of docs/start/two_hosts.md as printed, on hosts with their own kernels and without any cluster software.

apt's source is a directory, dist/ has the pure package, the BMCs are simulated, and the watchdog is softdog.
"""

import contextlib
import json
import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest

from devtools.hosts import rack
from tests.release import packages
from tests.release.cache import CHECKOUT, TIME_LIMIT
from tests.release.guests import image
from tests.release.guests.cluster import COMMAND_SECONDS, Hosts
from tests.release.guests.layouts import SbdTimeouts

pytestmark = pytest.mark.timeout(2 * TIME_LIMIT)

PAGE = (CHECKOUT / "docs/start/two_hosts.md").read_text()
PACKAGES = sorted({name for line in re.findall(r"(?m)^apt install(.*)", PAGE) for name in re.findall(r" (\w\S*)", line)})
NODES = ("node1", "node2")
PEER = dict(zip(NODES, reversed(NODES), strict=True))
POWER, SBD = "Power fence", "sbd"
PASSWORD = "it's a $ecret"
TIMEOUTS = SbdTimeouts.documented("`standard` with a quorum device")
NEW_HOST = """
echo "127.0.1.1 $HOSTNAME" >>/etc/hosts  # As Debian's installer does.
cp -r /lab/dist /root
dpkg-query --show --showformat='${Package}\\n'
"""


class Block(NamedTuple):
    hosts: list[str]
    script: str


def blocks(fence):
    """Return the page's commands in order, without those for the other kind of fence."""
    (other,) = {POWER, SBD} - {fence}
    text = re.sub(rf"(?ms)^### {other}\n.*?(?=^##)", "", PAGE)
    return [
        Block(re.match(r"# on (.*)", script)[1].split(" and "), script) for script in re.findall(r"(?s)```sh\n(.*?)```", text)
    ]


class Reader(Hosts):
    """Follows the page, and keeps track of the resets that it calls for."""

    def __init__(self, fence, folder):
        super().__init__(NODES, folder)
        self.fence = fence
        self.resets = []

    def attempt(self, block):
        """Return the exit status and output of each host. The password is the answer to any prompt."""

        def enter(host):
            began = time.time()
            status, output = self.rack("run", host, f"cd; exec </lab/password\n{block.script}", COMMAND_SECONDS)
            print(f"{block.script}{output}[{host}: exit status {status} after {time.time() - began:.0f} s]\n", flush=True)
            return status, output

        with ThreadPoolExecutor() as pool:
            return list(pool.map(enter, block.hosts))

    def follow(self, block, *expected):
        """Run a block that must succeed, and print the texts that the page quotes. Return its output on the first host."""
        results = self.attempt(block)
        for status, output in results:
            assert status == 0, output
            for text in expected:
                assert text in output
                assert f"`{text}`" in PAGE
        return results[0][1].strip()

    def wait(self, probe, what):
        def checked():
            assert len(self.history().hosts("off")) <= len(self.resets), f"a healthy host was reset; see {self.folder}"
            return probe()

        return super().wait(checked, what)

    def wait_online(self):
        self.wait(
            lambda: all(self.succeeds(node, "crm status | grep -F 'Online: [ node1 node2 ]'") for node in NODES), "both nodes"
        )

    @contextlib.contextmanager
    def fencing(self, node):
        """Check that the body has this node fenced, and no other. Then wait until it is back."""
        self.resets.append(node)
        start, earlier = len(self.history()), len(self.fences())
        yield
        self.wait(lambda: self.fences()[earlier:], "the fence")
        assert self.history(start).hosts("off") == [node]
        assert self.rack("is_on", node) == (self.fence == POWER)  # The rack does not boot a host that has reset itself.
        self.boot(node)
        self.wait_online()
        assert set(self.fences()[earlier:]) == {node}

    def fences(self):
        """Return the targets of the fencing that Pacemaker has logged as successful."""
        return re.findall(r"Peer (\w+) was terminated \(reboot\) by .*: OK", (self.folder / "consoles").read_text())

    def answer(self, curl):
        """Return the node that answers at the floating address, if any."""
        status, output = self.rack("run", *curl.hosts, curl.script, COMMAND_SECONDS)
        return output.strip() if status == 0 else None

    def check_health(self, doctor):
        """Nothing may be reported, except that the guests have no time server."""
        self.run("node1", "crm_resource --wait")
        for _, output in self.attempt(doctor):
            assert re.findall(r"(?m)^(?!PASS)([A-Z]{4,}) +(\S+)", output) == [("WARN", "clock")], output
        for output in self.each("corosyncctl status --json"):
            assert json.loads(output)["diagnosis"] == [], output


@pytest.fixture
def reader(fence, tmp_path):
    (tmp_path / "dist").mkdir()
    shutil.copy(packages.current_package(), tmp_path / "dist")
    (tmp_path / "password").write_text(f"{PASSWORD}\n")
    with rack.running(tmp_path, image.bare_disk(PACKAGES)):
        reader = Reader(fence, tmp_path)
        reader.boot(*NODES, "arbiter")
        for installed in reader.each(NEW_HOST, (*NODES, "arbiter")):
            assert {*installed.split()} & {"corosync", "corosyncd", *PACKAGES} == set()
        for node in NODES if fence == POWER else ():
            reader.rack("start_bmc", node, "admin", PASSWORD)
        yield reader


@pytest.mark.parametrize("fence", [POWER, SBD], ids=["power", "sbd"])
def test_the_service_survives_the_loss_of_either_host(reader, fence):
    *install, prepare, create, enable, fence2, fence1, service, doctor, curl, status = blocks(fence)
    for block in install:
        reader.follow(block)
    assert reader.history().running("service") == set()
    installed = len(reader.history())  # Until now, each node's package has run nginx.

    if fence == POWER:
        reader.follow(prepare, "Status: ON")
    else:
        reader.resets += NODES
        assert reader.attempt(prepare) == [(None, f"{node} is off") for node in NODES]
        reader.boot(*NODES)
    reader.follow(create, "quorate: 3 votes of 3", "voting")
    reader.follow(enable)
    for block, node in ((fence2, "node2"), (fence1, "node1")):
        with reader.fencing(node):
            reader.follow(block)
    assert reader.history(installed).find("start") == []

    reader.follow(service)
    reader.check_health(doctor)
    reader.follow(status, "Failover: ready for the loss of any node.")
    pull_the_plugs(reader, doctor, curl)
    if fence == POWER:
        search = "grep -rlFf /lab/password /etc /root /var/lib/pacemaker /var/log | xargs stat -c '%a %n'"
        assert reader.each(search) == ["600 /root/bmc-password"] * 2
        lose_the_bmc_too(reader, curl)
    else:
        time.sleep(TIMEOUTS.watchdog + 5)  # No watchdog may be running out.
    history = reader.history(installed)
    assert history.duplicates() == []
    assert sorted(history.hosts("off")) == sorted(reader.resets)


def pull_the_plugs(reader, doctor, curl):
    first = reader.follow(curl)
    for lost in (first, PEER[first]):
        with reader.fencing(lost):
            reader.rack("off", lost)
            began = time.time()
            assert reader.wait(lambda: reader.answer(curl), "the service") == PEER[lost]
            print(f"{PEER[lost]} answers {time.time() - began:.0f} s after the loss of {lost}")
        reader.check_health(doctor)
        assert reader.answer(curl) == PEER[lost]


def lose_the_bmc_too(reader, curl):
    """The service stays down until the reader confirms the fence, as ``status`` advises."""
    lost = reader.answer(curl)
    reader.resets.append(lost)
    reader.rack("stop_bmc", lost)
    reader.rack("off", lost)
    confirm = f"stonith_admin --confirm {lost}"
    reader.wait(lambda: reader.succeeds(PEER[lost], f"corosyncctl status 2>&1 | grep '{confirm}'"), "the failure of the fence")
    assert reader.answer(curl) is None
    reader.run(PEER[lost], confirm)
    assert reader.wait(lambda: reader.answer(curl), "the service") == PEER[lost]


def test_the_timeouts_of_sbd_are_those_of_the_manual():
    assert re.findall(r"SBD_WATCHDOG_TIMEOUT=(\d+)", PAGE) == [str(TIMEOUTS.watchdog)]
    assert re.findall(r"stonith-(?:watchdog-)?timeout=(\d+)", PAGE) == [str(TIMEOUTS.stonith)] * 2
