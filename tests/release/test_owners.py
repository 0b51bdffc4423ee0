"""On real kernels, with the manual's timeouts: a failed node is off before another takes over its service or its DLM lock."""

import time

import pytest

from tests.release.guests import dlm
from tests.release.guests.suite import Suite
from tests.support.lossy_node import check_lossy_node

QUIET_SECONDS = 60
"""How long a lossy node that has booted again must stay out."""


def kill_engine(name):
    return f"kill -KILL $(pgrep --full '^corosyncd: {name}( |$)')"


SWITCHES = {"partition": "cut", "power-cut": "off"}
SCRIPTS = {
    "crash": "systemctl kill --kill-whom=main --signal=KILL corosync",
    "hang": "systemctl kill --kill-whom=main --signal=STOP corosync",
    "cpg-crash": kill_engine("cpg"),
}
DELAY_STARTS = """
mkdir /run/systemd/system/corosync.service.d
printf '[Service]\\nExecStartPre=sleep 6\\n' >/run/systemd/system/corosync.service.d/slow.conf
systemctl daemon-reload
"""


@pytest.fixture
def victim(cluster):
    """The node of a complete cluster that runs the service. It also keeps the lock."""
    cluster.boot(*cluster.nodes)
    node, start = cluster.wait_serving(), len(cluster.history())
    cluster.run(node, "sync; touch /run/keep")
    cluster.wait(lambda: cluster.history(start).find("keeps"), "the victim's lock")
    return node


def fail_over(cluster, victim, fault):
    survivors = [node for node in cluster.nodes if node != victim]
    with dlm.second_file_system(cluster, survivors[0]), dlm.checked_order(cluster, survivors):
        start, began = len(cluster.history()), time.time()
        if fault in SCRIPTS:
            cluster.run(victim, SCRIPTS[fault])
        else:
            cluster.rack(SWITCHES[fault], victim)
        cluster.wait_serving(survivors)
    cluster.check_data(survivors[0])
    history = cluster.history(start)
    assert history.hosts("off") == [victim]
    off, lock, service = (history.find(*event)[0].time - began for event in (("off",), ("writes",), ("start", "service")))
    print(f"{fault}: off after {off:.0f} s, next write after {lock:.0f} s, service after {service:.0f} s")
    assert off < min(lock, service)


class Failures(Suite):
    @pytest.mark.parametrize("fault", [*SWITCHES, *SCRIPTS])
    def test_the_loser_is_off_before_the_others_take_over(self, cluster, victim, fault):
        fail_over(cluster, victim, fault)


class TestThreeWithSbd(Failures):
    layout = "three-sbd"

    @pytest.mark.parametrize("engine", ["cmap", "votequorum"])
    def test_a_node_survives_the_crash_of_an_engine_that_only_sbd_uses(self, cluster, victim, engine):
        start = len(cluster.history())
        cluster.run(victim, kill_engine(engine))
        cluster.run(victim, f"sleep {2 * cluster.layout.sbd.watchdog}")  # Fails if sbd resets the host meanwhile.
        assert {event[1:] for event in cluster.history(start)} == {(victim, "keeps", "lock")}
        cluster.run(victim, "rm /run/keep")
        assert cluster.wait_serving() == victim
        cluster.check_data()


class TestLossyNode(Suite):
    layout = "three-sbd"

    def test_it_is_fenced_once_and_the_other_writers_resume(self, cluster):
        cluster.boot(*cluster.nodes)
        victim = cluster.wait_serving()
        survivors = [node for node in cluster.nodes if node != victim]
        cluster.run(victim, "sync")
        start, earlier = len(cluster.history()), len(cluster.fence_requests())
        with dlm.checked_order(cluster, survivors):
            cluster.rack("lose", victim, 40)
            cluster.wait_serving(survivors)
            cluster.wait_serving(survivors)  # The first wait also counts writes from before the fence.
        assert "(cause: lossy" in cluster.run(survivors[0], "cat /var/log/corosync/corosync.log"), cluster.folder
        requests = cluster.fence_requests()
        assert set(requests[earlier:]) == {victim}, cluster.folder

        cluster.rack("on", victim)
        cluster.wait(lambda: cluster.succeeds(victim, "systemctl is-active pacemaker"), "the victim's Pacemaker")
        time.sleep(QUIET_SECONDS)
        cluster.run(victim, "corosync-quorumtool -s | grep 'Quorate: *No'")
        cluster.rack("mend", victim)
        cluster.wait_serving()

        assert cluster.fence_requests() == requests, cluster.folder
        cluster.check_data(survivors[0])
        check_lossy_node(cluster.history(start), victim, survivors)


class TestTwoWithSbd(Failures):
    layout = "two-sbd"

    def test_a_daemon_that_is_restarted_after_its_eviction_does_not_cancel_the_reset(self, cluster, victim):
        """corosync-qdevice's unit starts it. On Corosync, the service then runs twice."""
        cluster.run(victim, DELAY_STARTS)
        fail_over(cluster, victim, "crash")


class TestTwoNode(Suite):
    layout = "two-node"

    @pytest.mark.parametrize("fault", ["power-cut", *SCRIPTS])  # After a partition, either node can win the race to fence.
    def test_the_loser_is_off_before_the_other_takes_over(self, cluster, victim, fault):
        fail_over(cluster, victim, fault)


class TestTwoNodeWithSbdDisk(Failures):
    layout = "two-disk"

    @pytest.fixture
    def victim(self, cluster, victim):
        """Delay the other node's fence, as the manual advises, so that the victim loses the race after a partition."""
        (survivor,) = set(cluster.nodes) - {victim}
        cluster.run(survivor, f"crm_resource -r disk -p pcmk_delay_base -v {survivor}:15s; crm_resource --wait")
        return victim


class TestDisarmedWatchdog(Suite):
    layout = "three-sbd"

    def test_the_history_shows_two_owners(self, cluster, victim):
        cluster.run(victim, "systemctl kill --kill-whom=main sbd; systemctl kill --signal=STOP pacemaker")
        cluster.rack("cut", victim)
        cluster.wait(lambda: cluster.history().duplicates() == ["lock", "service"], "second owners")
