"""sbd with a watchdog, Pacemaker and the kernel's DLM on three emulated machines: a resource or a lock never has two owners.

Each owner reports to the test before it starts to use something, and before it gives it up, and waits for the answer.
The order of these reports and of the machines' resets is therefore exact. The consoles are kept in pytest's temporary directory.
"""

import contextlib
import threading
import time
from collections import Counter
from typing import NamedTuple

import pytest

from corosynclab import wait_until
from tests.release.guests import TIME_LIMIT, Guest, Switch, build_image

NODES = (1, 2, 3)
THINGS = ("resource", "lock")
PACKAGES = ("corosync", "pacemaker", "pacemaker-cli-utils", "sbd", "dlm-controld")
TOKEN, WATCHDOG = 10, 30
"""Seconds; longer than the defaults, because of the emulation."""
NODELIST = "".join(f"node {{\nnodeid: {number}\nname: node{number}\nring0_addr: 10.0.0.{number}\n}}\n" for number in NODES)
STACK = f"""
systemctl disable corosync pacemaker dlm logd
systemctl enable sbd
rm /etc/systemd/system/*.requires/sbd_remote.service
# Debian 13's dlm_stonith loads the fencing library by the name that it had in Pacemaker 2.
ln -s /usr/lib/*/libstonithd.so.?? /usr/lib/libstonithd.so.26
install -d /etc/dlm
echo enable_startup_fencing=0 >/etc/dlm/dlm.conf  # The guests start far apart.
printf '%s\\n' SBD_WATCHDOG_DEV=/dev/watchdog SBD_WATCHDOG_TIMEOUT={WATCHDOG} SBD_SYNC_RESOURCE_STARTUP=yes >/etc/default/sbd
install -D tests/release/owners/resource /usr/lib/ocf/resource.d/lab/Owned
install tests/release/owners/contender /usr/local/bin
corosync-keygen
cat >/etc/corosync/corosync.conf <<END
totem {{\nversion: 2\ncluster_name: lab\ntoken: {TOKEN * 1000}\ntoken_coefficient: 0
crypto_cipher: aes256\ncrypto_hash: sha256\n}}
quorum {{\nprovider: corosync_votequorum\n}}
logging {{\nto_syslog: yes\nto_stderr: no\n}}
nodelist {{\n{NODELIST}}}
END
python3 -m venv /opt/corosyncd
/opt/corosyncd/bin/pip install --quiet '.[daemon,knet,fast]'
/opt/corosyncd/bin/corosyncctl install --yes
"""
CONFIGURE = f"""
cibadmin --modify --allow-create --xml-text '<configuration>
  <crm_config><cluster_property_set id="lab">
    <nvpair id="lab-watchdog" name="stonith-watchdog-timeout" value="{2 * WATCHDOG}"/>
  </cluster_property_set></crm_config>
  <resources><primitive id="service" class="ocf" provider="lab" type="Owned"/></resources>
  <rsc_defaults><meta_attributes id="stay">
    <nvpair id="stay-put" name="resource-stickiness" value="100"/>
  </meta_attributes></rsc_defaults>
</configuration>'
"""


class Conflict(NamedTuple):
    thing: str
    owner: str
    taker: str


class Owners:
    """Who has the resource and the lock."""

    def __init__(self):
        self.current = dict.fromkeys(THINGS)
        self.conflicts = []
        self.acquisitions = Counter()
        self.keeper = None
        """The guest that keeps the lock once it has it."""
        self.kept = False
        self._changed = threading.Condition()

    def listen(self, guest, thing):
        with contextlib.suppress(OSError), guest.ports[thing].makefile() as reports:
            for report in reports:
                with self._changed:
                    self._record(guest, thing, report.strip())
                guest.ports[thing].sendall(b"ok\n")

    def _record(self, guest, thing, report):
        owner = self.current[thing]
        if report == "release":
            self.current[thing] = None if owner is guest else owner
            return
        if owner not in (None, guest) and owner.is_on:
            self.conflicts.append(Conflict(thing, owner.name, guest.name))
        self.current[thing] = guest
        self.acquisitions[guest, thing] += 1
        if thing == "lock" and guest is self.keeper:
            self.kept = True
            self._changed.wait_for(lambda: self.keeper is not guest)

    def keep_lock(self, guest):
        with self._changed:
            self.keeper, self.kept = guest, False
            self._changed.notify_all()


class Cluster:
    def __init__(self, image, folder, stack):
        self.image, self.folder, self.stack = image, folder, stack
        self.switch = stack.enter_context(contextlib.closing(Switch(folder, NODES)))
        self.owners = Owners()
        self.guests = {}
        stack.callback(self.owners.keep_lock, None)

    def wait(self, probe, what):
        return wait_until(probe, what, lambda: "\n".join(guest.log() for guest in self.guests.values()), TIME_LIMIT)

    def repair(self):
        """Boot the machines that are off, and wait until the resource runs and all of them take turns with the lock."""
        self.switch.isolated.clear()
        self.owners.keep_lock(None)
        booting = [self._boot(number) for number in NODES if number not in self.guests or not self.guests[number].is_on]
        for guest in booting:
            guest.wait_booted()
        for guest in booting:
            guest.run("systemctl start --no-block pacemaker")
        for guest in booting:
            online = "Online: [ node1 node2 node3 ]"
            self.wait(lambda guest=guest, online=online: online in guest.run("sleep 10; crm_mon -1", check=False), "Pacemaker")
        if len(booting) == len(NODES):
            booting[0].run(CONFIGURE)
        for guest in booting:
            guest.run("systemctl start dlm; systemd-run --unit contender /usr/local/bin/contender")
        self.wait_contention(self.guests.values())
        self.wait(lambda: self.owners.current["resource"], "the resource")

    def _boot(self, number):
        guest = self.guests[number] = self.stack.enter_context(contextlib.closing(Guest(self.image, self.folder, number, THINGS)))
        for thing in THINGS:
            threading.Thread(target=self.owners.listen, args=(guest, thing), daemon=True).start()
        return guest

    def wait_contention(self, guests):
        before = self.owners.acquisitions.copy()
        self.wait(
            lambda: all(self.owners.acquisitions[guest, "lock"] >= before[guest, "lock"] + 3 for guest in guests), "the lock"
        )

    def victim(self):
        """Return the guest that runs the resource, once it also holds the lock."""
        guest = self.owners.current["resource"]
        self.owners.keep_lock(guest)
        self.wait(lambda: self.owners.kept, "the victim's lock")
        return guest


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    image, folder = tmp_path_factory.mktemp("image"), tmp_path_factory.mktemp("guests")
    with contextlib.ExitStack() as stack:
        stack.callback((image / "disk").unlink, missing_ok=True)
        build_image(image, PACKAGES, STACK)
        yield Cluster(image, folder, stack)


@pytest.fixture
def cluster(running):
    running.repair()
    yield running
    assert running.owners.conflicts == []


def kill_engine(name):
    return f"kill -KILL $(pgrep --full '^corosyncd: {name}( |$)')"


def fail_over(cluster, fault, script=""):
    """Run the script on the victim, or else isolate it. The others must take over, but only after its reset."""
    victim, owners = cluster.victim(), cluster.owners
    survivors = [guest for guest in cluster.guests.values() if guest is not victim]
    began = time.monotonic()
    if script:
        victim.run(script)
    else:
        cluster.switch.isolated.add(victim.number)
    cluster.wait(lambda: not victim.is_on or owners.conflicts, "the reset")
    assert owners.conflicts == []
    reset = time.monotonic()
    cluster.wait(lambda: owners.current["resource"] in survivors, "the resource's recovery")
    cluster.wait_contention(survivors)
    print(f"{fault}: reset after {reset - began:.0f} s, recovered after {time.monotonic() - began:.0f} s")
    assert all(guest.is_on for guest in survivors)


@pytest.mark.parametrize("engine", ["cmap", "votequorum"])
def test_a_node_survives_the_crash_of_an_engine_that_only_sbd_uses(cluster, engine):
    victim = cluster.victim()
    victim.run(kill_engine(engine))
    victim.run(f"sleep {2 * WATCHDOG}")  # Fails if sbd resets the machine meanwhile.
    assert cluster.owners.current == dict.fromkeys(THINGS, victim)
    cluster.owners.keep_lock(None)
    cluster.wait_contention(cluster.guests.values())


def test_partition(cluster):
    fail_over(cluster, "partition")


@pytest.mark.parametrize("signal", ["KILL", "STOP"])
def test_daemon_failure(cluster, signal):
    fail_over(cluster, signal, f"systemctl kill --kill-whom=main --signal={signal} corosync")


def test_the_crash_of_an_engine_that_dlm_needs(cluster):
    fail_over(cluster, "cpg", kill_engine("cpg"))


def test_the_check_finds_two_owners_if_the_watchdog_is_disarmed(running):
    running.repair()
    victim = running.victim()
    victim.run("systemctl kill --kill-whom=main sbd; systemctl kill --signal=STOP pacemaker")
    running.switch.isolated.add(victim.number)
    try:
        running.wait(lambda: {conflict.thing for conflict in running.owners.conflicts} == set(THINGS), "second owners")
    finally:
        victim.close()
        running.owners.conflicts.clear()
