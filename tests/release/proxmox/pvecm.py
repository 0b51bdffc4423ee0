"""A replay of pvecm: its commands and its edits of the configuration, in its order and without added waits.

It follows pve-cluster 9.1.6, and each method names its source below src/PVE. What concerns only Proxmox VE's API, certificates,
ssh keys and backups is left out.
"""

import contextlib
import copy
import shlex

from corosynclab import LabError
from corosynclab.lab import corosync_conf
from tests.release.booted import shell

NAME = "lab"
KEY, LOCAL_FILE, SHARED_FILE = "/etc/corosync/authkey", "/etc/corosync/corosync.conf", "/etc/pve/corosync.conf"
LOCK = "/etc/pve/priv/lock/file-corosync_conf"
NODE_DATABASE, QNETD_DATABASE = "/etc/corosync/qdevice/net/nssdb", "/etc/corosync/qnetd/nssdb"
NODE_CERTUTIL, QNETD_CERTUTIL = "corosync-qdevice-net-certutil", "corosync-qnetd-certutil"


def in_key_order(value):
    if isinstance(value, dict):
        return {key: in_key_order(value[key]) for key in sorted(value)}
    return list(map(in_key_order, value)) if isinstance(value, list) else value


class Pvecm:
    """pvecm on pve1, except for the joining node's part of ``add``."""

    def __init__(self, hosts):
        self.hosts = hosts
        self.configuration = {}
        self.transcript = []
        """The host, the command and the result of every program that has run."""

    @property
    def numbers(self):
        return [node["nodeid"] for node in self.configuration["nodelist"]["node"]]

    @property
    def config_version(self):
        return self.configuration["totem"]["config_version"]

    def run(self, number, command, *, check=True):
        """Run and record a command. ``check`` is false where pvecm continues after a failure, or passes it on to the user."""
        done = self.hosts[number].run(*shlex.split(command), check=False)
        self.transcript.append((number, command, done))
        if check and done.returncode:
            raise LabError(
                f"pve{number}: {command}: exit status {done.returncode}\n{done.stdout}{done.stderr}{self.hosts.logs()}"
            )
        return done

    def ssh(self, number, command, *, check=True):
        self.run(1, f"ssh -o BatchMode=yes root@{self.hosts.address(number)} -- {command}", check=check)

    def scp(self, source, target):
        self.run(1, f"scp -o BatchMode=yes {source} {target}")

    @contextlib.contextmanager
    def editing(self):
        """Yield a copy of the configuration, and then write it with the next version (Corosync.pm). Raises LabError.

        As in pvecm, a single node takes no lock, and a failure to release the lock is ignored.
        """
        edited = copy.deepcopy(self.configuration)
        if locking := bool(edited) and len(self.numbers) > 1:
            shell(self.hosts[1], f"mkdir -p $(dirname {LOCK}); mkdir {LOCK}")
        try:
            yield edited
            edited["totem"]["config_version"] += 1
            text = shlex.quote(corosync_conf(in_key_order(edited)))
            new = f"{SHARED_FILE}.new"
            shell(self.hosts[1], f"printf %s {text} >{new}.tmp; mv {new}.tmp {new}; mv {new} {SHARED_FILE}")
            self.configuration = edited
        finally:
            if locking:
                self.hosts[1].run("rmdir", LOCK, check=False)

    def _node(self, number):
        return {"name": f"pve{number}", "nodeid": number, "quorum_votes": 1, "ring0_addr": self.hosts.address(number)}

    def create(self):
        """API2/ClusterConfig.pm, with the defaults of Corosync.pm's create_conf."""
        self.run(1, f"/usr/sbin/corosync-keygen -lk {KEY}")
        with self.editing() as configuration:
            totem = {"version": 2, "cluster_name": NAME, "config_version": 0, "secauth": "on", "token_coefficient": 125}
            configuration |= {
                "totem": totem | {"ip_version": "ipv4-6", "link_mode": "passive", "interface": [{"linknumber": 0}]},
                "nodelist": {"node": [self._node(1)]},
                "quorum": {"provider": "corosync_votequorum"},
                "logging": {"to_syslog": "yes", "debug": "off"},
            }
        self.run(1, "systemctl restart corosync pve-cluster")

    def is_joinable(self, number):
        """The daemon's part in Cluster/Setup.pm's assert_joinable."""
        return self.run(number, "corosync-quorumtool -l", check=False).returncode != 0

    def add(self, number):
        """Cluster/Setup.pm's join and finish_join, and between them addnode of API2/ClusterConfig.pm."""
        joiner = self.hosts[number]
        assert self.is_joinable(number)
        self.wait_quorate(1)
        with self.editing() as configuration:
            configuration["nodelist"]["node"].append(self._node(number))
        shell(self.hosts[1], f"cat {KEY} >/lab/authkey; cat {SHARED_FILE} >/lab/corosync.conf")
        shell(
            joiner, f"mkdir -p /etc/corosync; install -m 644 /lab/authkey {KEY}; install -m 644 /lab/corosync.conf {LOCAL_FILE}"
        )
        self.run(number, "systemctl stop pve-cluster")
        shell(joiner, "rm /var/lib/pve-cluster/config.db")
        self.run(number, "systemctl start corosync pve-cluster")
        self.wait_quorate(number)

    def wait_quorate(self, number, *, quorate=True):
        """Wait for Cluster.pm's check_cfs_quorum, which reads a permission that the kernel caches for a second."""

        def probe():
            return self.hosts[number].run("stat", "--format=%A", "/etc/pve/local", check=False).stdout.startswith("lrw")

        self.hosts.wait(lambda: probe() == quorate, f"pve{number} to {'have' if quorate else 'lose'} quorum")

    def delnode(self, number):
        """API2/ClusterConfig.pm."""
        self.wait_quorate(1)
        with self.editing() as configuration:
            self.run(1, f"corosync-cfgtool -k {number}", check=False)
            configuration["nodelist"]["node"].remove(self._node(number))

    # The rest is from CLI/pvecm.pm.

    def status(self, number=1):
        return self.run(number, "corosync-quorumtool -siH", check=False)

    def nodes(self, number=1):
        return self.run(number, "corosync-quorumtool -l", check=False)

    def expected(self, votes):
        return self.run(1, f"corosync-quorumtool -e {votes}", check=False)

    def qdevice_setup(self, arbiter):
        """With an odd number of nodes, this is ``--force``."""
        self._distribute_certificates(arbiter)
        with self.editing() as configuration:
            net = {"tls": "on", "host": self.hosts.address(arbiter)}
            if len(self.numbers) % 2:
                configuration["quorum"]["device"] = {"model": "net", "net": net | {"algorithm": "lms"}}
            else:
                configuration["quorum"]["device"] = {"model": "net", "net": net | {"algorithm": "ffsplit"}, "votes": 1}
        self._switch_device("start", "enable")

    def _distribute_certificates(self, arbiter):
        remote = f"root@[{self.hosts.address(arbiter)}]"
        self.ssh(arbiter, f"{QNETD_CERTUTIL} -i", check=False)
        self.scp(f"{remote}:{QNETD_DATABASE}/qnetd-cacert.crt", "/etc/pve/qnetd-cacert.crt")
        for number in self.numbers:
            self.ssh(number, f"{NODE_CERTUTIL} -i -c /etc/pve/qnetd-cacert.crt", check=False)
        shell(self.hosts[1], "rm /etc/pve/qnetd-cacert.crt")
        self.run(1, f"{NODE_CERTUTIL} -r -n {NAME}")
        self.scp(f"{NODE_DATABASE}/qdevice-net-node.crq", f"{remote}:/tmp")
        self.ssh(arbiter, f"{QNETD_CERTUTIL} -s -c /tmp/qdevice-net-node.crq -n {NAME}")
        self.scp(f"{remote}:{QNETD_DATABASE}/cluster-{NAME}.crt", NODE_DATABASE)
        self.run(1, f"{NODE_CERTUTIL} -M -c {NODE_DATABASE}/cluster-{NAME}.crt")
        self.scp(f"{NODE_DATABASE}/qdevice-net-node.p12", "/etc/pve/")
        for number in self.numbers:
            self.ssh(number, f"{NODE_CERTUTIL} -m -c /etc/pve/qdevice-net-node.p12")
        shell(self.hosts[1], "rm /etc/pve/qdevice-net-node.p12")

    def qdevice_remove(self):
        with self.editing() as configuration:
            del configuration["quorum"]["device"]
        for number in self.numbers:
            self.ssh(number, "rm -rf /etc/corosync/qdevice")
        self._switch_device("stop", "disable")

    def _switch_device(self, *verbs):
        for number in self.numbers:
            for verb in verbs:
                self.ssh(number, f"systemctl {verb} corosync-qdevice")
        self.run(1, "corosync-cfgtool -R")

    def form_cluster(self, numbers):
        """Create a cluster and add the other hosts, waiting after each command as an administrator would."""
        self.create()
        self.wait_settled()
        for number in numbers[1:]:
            self.add(number)
            self.wait_settled()

    def wait_settled(self):
        """Wait until all nodes are online and quorate, and their daemons have loaded the latest configuration."""
        self.hosts.wait_view(self.numbers, nodes=self.numbers, config_version=self.config_version)
