"""Every command that changes something, on real kernels: it does no harm, or it refuses and gives advice that works."""

from devtools.hosts.rack import HOSTS
from tests.release.guests.cluster import INSTALL
from tests.release.guests.layouts import LAYOUTS
from tests.release.guests.suite import Suite

CONFIGURATION = "/etc/corosync/corosync.conf"
TWO, THREE = ("node1", "node2"), ("node1", "node2", "node3")


def without(cluster, absent):
    return [node for node in cluster.nodes if node != absent]


def addresses(cluster, network):
    return " ".join(f"{node}=10.0.{network}.{HOSTS[node]}" for node in cluster.nodes)


def move_service(cluster, node):
    if cluster.wait_serving() != node:
        cluster.run("node1", f"crm_resource -r service --move -N {node}; crm_resource --wait; crm_resource -r service --clear")
    assert cluster.wait_serving() == node


def move_network(cluster, admin):
    """Follow the manual's "Moving to a new network". No other test can use the cluster afterwards."""
    admin.does(f"corosyncctl link add {addresses(cluster, 1)}")
    admin.is_refused("corosyncctl link remove 0", "DLM .* corosyncctl stop --all")
    admin.does("corosyncctl stop --all", serving=())
    admin.does("corosyncctl link remove 0")
    cluster.each("sed -i '/node/s/^10.0.0/10.0.1/' /etc/hosts; ip address flush dev vec0; ip route add 10.0.0.9 dev vec1")
    admin.does("corosyncctl start --all", serving=cluster.nodes)
    cluster.check_file_system()


class Commands(Suite):
    def test_doctor_objects_only_to_the_clock(self, cluster, admin):
        _, output = cluster.enter("corosyncctl doctor")
        findings = {line.split()[1] for line in output.splitlines() if line.startswith(("WARN", "FAIL"))}
        assert findings - {"log", "pauses", "network"} == {"clock"}, output  # Those three depend on this machine's load.

    def test_local_commands(self, cluster, admin):
        admin.does("corosyncctl reopen-logs")
        admin.does("corosyncctl map set site.rack 7")
        admin.does("corosyncctl map delete site.rack")
        admin.does("corosyncctl install --yes")
        admin.is_refused("corosyncctl quarantine release node2", "not quarantined")
        admin.is_refused("corosyncctl key generate", "exists")
        admin.is_refused(f"corosyncctl config new -o {CONFIGURATION} {addresses(cluster, 0)}", "exists")
        admin.is_refused(f"corosyncctl setup --name other {addresses(cluster, 0)}", "running|different")

    def test_expected_votes(self, cluster, admin):
        admin.is_refused("corosyncctl quorum expect 9", "expect 3 to 5")
        admin.is_refused("corosyncctl map set quorum.expected_votes 9", "quorum")
        admin.is_refused("corosyncctl config set quorum.expected_votes=9", "quorum")
        admin.does("corosyncctl quorum expect 3")
        cluster.each(f"sed -i '/provider:/a expected_votes: 9' {CONFIGURATION}")
        admin.is_refused("corosyncctl reload", "quorum")
        cluster.each(f"sed -i /expected_votes/d {CONFIGURATION}")
        admin.does("corosyncctl reload")

    def test_settings_and_key(self, cluster, admin):
        admin.does("corosyncctl config set totem.max_messages=20")
        cluster.run("node1", f"sed -i 's/max_messages: 20/max_messages: 17/' {CONFIGURATION}")
        admin.does("corosyncctl config sync")
        admin.does("corosyncctl key rotate --ssh")

    def test_leave_stop_and_start(self, cluster, admin):
        move_service(cluster, "node2")
        admin.is_refused("corosyncctl leave", "corosyncctl stop node2", on="node2")
        admin.does("corosyncctl stop node2", on="node2", serving=without(cluster, "node2"))
        admin.is_refused("corosyncctl stop node1", "quorum|nowhere to run")
        cluster.run("node2", "systemctl start dlm; mount -t gfs2 /dev/ubdb /mnt")
        admin.is_refused("corosyncctl leave", "lockspace shared.* unmount", on="node2")
        cluster.run("node2", "umount /mnt")
        admin.is_refused("corosyncctl leave", "systemctl stop dlm", on="node2")
        admin.does("systemctl stop dlm", on="node2")
        admin.does("corosyncctl leave", on="node2")
        admin.does("corosyncctl start node2", serving=cluster.nodes)

    def test_restart(self, cluster, admin):
        move_service(cluster, "node2")
        admin.is_refused("corosyncctl restart node2 --maintenance", "DLM .* without that mode")
        admin.does("corosyncctl restart node2")

    def test_maintenance_without_dlm(self, cluster, admin):
        owner, start = cluster.wait_serving(), len(cluster.history())
        cluster.set_storage("Stopped")
        admin.does(f"corosyncctl restart {owner} --maintenance", serving=())
        cluster.set_storage("Started")
        admin.serving = cluster.nodes
        assert cluster.history(start).find("stop", "service") == []

    def test_expel_gets_only_that_node_fenced(self, cluster, admin):
        move_service(cluster, "node2")
        cluster.run("node2", "sync")
        admin.fenced = ["node2"]
        assert "will fence node2" in admin.does("corosyncctl expel node2", serving=without(cluster, "node2"))
        cluster.boot("node2")
        admin.serving = cluster.nodes
        admin.check()

    def test_node_set(self, cluster, admin):
        cluster.run("node2", "ip address add 10.0.0.12/24 dev vec0")
        admin.does("corosyncctl node set node2=10.0.0.12")


class TestThreeWithSbd(Commands):
    layout = "three-sbd"

    def test_doctor_reports_a_host_name_that_sbd_would_not_find(self, cluster):
        def doctor():
            _, output = cluster.enter("unshare --uts sh -c 'hostname node1.example.com; corosyncctl doctor'")
            return " ".join(output.split())

        assert "FAIL sbd sbd looks for the node node1.example.com instead of node1" in doctor()
        folder = "/run/systemd/system/sbd.service.d"
        cluster.run("node1", f"mkdir {folder}; echo '[Service]' >{folder}/own.conf; systemctl daemon-reload")
        try:
            assert "UNKNOWN sbd unless its edited systemd unit passes the name" in doctor()
        finally:
            cluster.run("node1", f"rm -r {folder}; systemctl daemon-reload")

    def test_node_remove_and_add(self, cluster, admin):
        admin.is_refused("corosyncctl node remove node3", "corosyncctl stop node3")
        admin.does("corosyncctl stop node3", serving=TWO)
        admin.is_refused("corosyncctl expel node2", "quorum")
        assert "sbd resets the node that outlives the other" in admin.does("corosyncctl node remove node3 --two-node")
        admin.is_refused("corosyncctl stop node2", "sbd would reset node1.* corosyncctl stop --all")
        admin.does("corosyncctl stop --all", serving=())
        admin.does("corosyncctl start --all", serving=TWO)
        advice = admin.is_refused("corosyncctl node add node3=10.0.0.3", "Run (corosyncctl config set .*?) first")
        admin.does(advice[1])
        admin.does("corosyncctl node add node3=10.0.0.3")
        admin.does("corosyncctl start node3", serving=THREE)

    def test_device_add_and_remove(self, cluster, admin):
        cluster.boot("arbiter")
        add = "corosyncctl device add arbiter=10.0.0.9 --algorithm lms"
        advice = r"stonith-watchdog-timeout to (\d+), then SBD_WATCHDOG_TIMEOUT to (\d+) .* corosyncctl restart --all"
        stonith, watchdog = map(int, admin.is_refused(add, advice).groups())
        assert (watchdog, stonith) == LAYOUTS["two-sbd"].sbd
        for name in ("stonith-timeout", "stonith-watchdog-timeout"):
            admin.does(f"crm_attribute --name {name} --update {stonith}")
        cluster.enable_sbd(watchdog)
        admin.is_refused(add, "corosyncctl restart --all")
        admin.does("corosyncctl restart --all")
        admin.does(add)
        admin.is_refused("corosyncctl config set quorum.device.sync_timeout=60000", "sbd would reset")
        admin.does("corosyncctl device remove")

    def test_network_move(self, cluster, admin):
        move_network(cluster, admin)


class TestTwoWithPowerFencing(Commands):
    layout = "two-power"

    def test_device_remove_and_add(self, admin):
        admin.does("corosyncctl device remove")
        admin.is_refused("corosyncctl restart node2", "quorum")
        admin.does("corosyncctl device add arbiter=10.0.0.9")

    def test_node_add_and_remove(self, cluster, admin):
        cluster.boot("node3")
        cluster.run("node3", f"{INSTALL}; systemctl enable pacemaker")
        admin.does("corosyncctl node add node3=10.0.0.3")
        admin.does("corosyncctl start node3", serving=THREE)
        admin.is_refused("corosyncctl node remove node3", "corosyncctl stop node3")
        admin.does("corosyncctl stop node3", serving=TWO)
        admin.does("corosyncctl node remove node3")

    def test_network_move(self, cluster, admin):
        move_network(cluster, admin)
