"""Adds a database to a booted cluster: PostgreSQL under the agent PAF, its address, an unfencing device and a writing client.

Replication is asynchronous, so only an orderly switchover keeps every confirmed write.
"""

from typing import NamedTuple

from tests.release import packages, playbook
from tests.release.booted import shell

PACKAGES = ("postgresql", "resource-agents-paf", "python3-psycopg2")
VERSIONS = {"bookworm": 15, "trixie": 17}
POSTGRESQL_CONF = """
listen_addresses = '*'
ssl = off
cluster_name = '{name}'
wal_keep_size = 256MB
primary_conninfo = 'host={address} application_name={name} connect_timeout=5'
"""
HBA_CONF = """
# A former primary must not replicate from itself while it still has the address.
host replication all {address}/32 reject
host replication all {own}/32 reject
host replication all samenet trust
host all all samenet trust
local all all trust
"""
FENCE_DISK = """#!/bin/sh
# Like fence_scsi, it must turn a node on before that node runs resources. Turning one off is left to the power switch.
case $(sed -n 's/^action=//p') in
    metadata) echo '<resource-agent name="fence_disk"><parameters/>
        <actions><action name="on" on_target="1" automatic="1"/></actions></resource-agent>' ;;
    monitor) ;;
    on) read -r now _ </proc/uptime && echo "$now $(hostname) unfenced" >>/lab/history ;;
    *) exit 1 ;;
esac
"""
CONFIGURATION = """
<configuration>
  <resources>
    <primitive id="disk" class="stonith" type="fence_disk">
      <instance_attributes id="disk-options">
        <nvpair id="disk-hosts" name="pcmk_host_list" value="node1 node2 node3"/>
      </instance_attributes>
      <meta_attributes id="disk-meta"><nvpair id="disk-provides" name="provides" value="unfencing"/></meta_attributes>
    </primitive>
    <clone id="databases">
      <meta_attributes id="databases-meta">
        <nvpair id="databases-promotable" name="promotable" value="true"/>
        <nvpair id="databases-notify" name="notify" value="true"/>
      </meta_attributes>
      <primitive id="database" class="ocf" provider="heartbeat" type="pgsqlms">
        <instance_attributes id="database-options">
          <nvpair id="database-programs" name="bindir" value="{programs}"/>
          <nvpair id="database-settings" name="pgdata" value="{settings}"/>
          <nvpair id="database-data" name="datadir" value="{data}"/>
          <nvpair id="database-socket" name="pghost" value="/run/postgresql"/>
        </instance_attributes>
        <operations>
          <op id="database-primary" name="monitor" interval="15s" role="Master"/>
          <op id="database-replica" name="monitor" interval="16s" role="Slave"/>
        </operations>
      </primitive>
    </clone>
    <primitive id="address" class="ocf" provider="heartbeat" type="IPaddr2">
      <instance_attributes id="address-options"><nvpair id="address-ip" name="ip" value="{address}"/></instance_attributes>
    </primitive>
  </resources>
  <constraints>
    <rsc_colocation id="address-place" rsc="address" with-rsc="databases" with-rsc-role="Master" score="INFINITY"/>
    <rsc_order id="address-up" first="databases" first-action="promote" then="address" then-action="start" symmetrical="false"/>
    <rsc_order id="address-down" first="databases" first-action="demote" then="address" then-action="stop" symmetrical="false"/>
  </constraints>
  <op_defaults>
    <meta_attributes id="operations"><nvpair id="operations-timeout" name="timeout" value="120s"/></meta_attributes>
  </op_defaults>
</configuration>
"""


class Primary(NamedTuple):
    node: str
    timeline: int
    """Each promotion raises it by one."""
    started: str


class Database:
    """The database of a cluster of three nodes. It ends with the cluster's machines."""

    def __init__(self, cluster):
        self.cluster = cluster
        version = VERSIONS[cluster.release]
        self._programs, self._service = f"/usr/lib/postgresql/{version}/bin", f"postgresql@{version}-main"
        self._settings, self._data = f"/etc/postgresql/{version}/main", f"/var/lib/postgresql/{version}/main"
        self._address = f"{cluster.address(1).rpartition('.')[0]}.100"
        self._confirmed = cluster.folder / "confirmed"

    def start(self):
        first = self.cluster[1]
        for number in self.cluster.numbers:
            self._configure(number)
        self._replicate()
        resources = CONFIGURATION.format(programs=self._programs, settings=self._settings, data=self._data, address=self._address)
        first.run("cibadmin", "--modify", "--allow-create", "--xml-text", resources)
        shell(first, "crm_resource --wait")
        self._confirmed.touch()
        writer = f"python3 -m tests.release.programs.database_writer {self._address} /lab/{self._confirmed.name}"
        shell(first, f"systemd-run --unit=writer --working-directory=/src {writer}")
        self.wait_healthy()

    def _configure(self, number):
        node = self.cluster[number]
        values = {"name": node.name, "address": self._address, "own": self.cluster.address(number)}
        node.run("systemctl", "stop", self._service)
        settings = node.root / self._settings.lstrip("/")
        (settings / "conf.d/lab.conf").write_text(POSTGRESQL_CONF.format(**values))
        (settings / "pg_hba.conf").write_text(HBA_CONF.format(**values))
        agent = node.root / "usr/sbin/fence_disk"
        agent.write_text(FENCE_DISK)
        agent.chmod(0o755)

    def _replicate(self):
        """Leave one primary and two replicas, all shut down cleanly. PAF chooses its first primary by that state."""
        first, *others = self.cluster.nodes
        first.run("systemctl", "start", self._service)
        shell(first, f"{self._programs}/psql -U postgres -c 'CREATE TABLE writes (number integer)'")
        for node in others:
            copy = f"{self._programs}/pg_basebackup --host={first.name} --pgdata={self._data} --checkpoint=fast --no-sync"
            shell(node, f"cd /; rm -r {self._data}; runuser postgres -c '{copy} && touch {self._data}/standby.signal'")
            shell(node, f"systemctl start {self._service}; systemctl stop {self._service}")
        first.run("systemctl", "stop", self._service)

    def _query(self, statement):
        options = (f"--host={self._address}", "--username=postgres", "--no-align", "--tuples-only")
        return self.cluster[1].run(f"{self._programs}/psql", *options, "--command", statement).stdout.strip()

    def primary(self):
        columns = "current_setting('cluster_name'), pg_walfile_name(pg_current_wal_lsn()), pg_postmaster_start_time()"
        node, segment, started = self._query(f"SELECT {columns}").split("|")
        return Primary(node, int(segment[:8], 16), started)

    def confirmed(self):
        return set(self._confirmed.read_text().split("\n")[:-1])

    def lost(self):
        """Return the confirmed writes that the primary lacks."""
        confirmed = self.confirmed()
        return confirmed - set(self._query("SELECT number FROM writes").split())

    def delete(self, number):
        self._query(f"DELETE FROM writes WHERE number = {number}")

    def wait_healthy(self):
        """Wait until a further write is confirmed, and both replicas follow the primary and can be promoted."""
        before = self.confirmed()
        self.cluster.wait(lambda: self.confirmed() - before, "a confirmed write")
        streaming = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
        self.cluster.wait(lambda: self._query(streaming) == "2", "two streaming replicas")
        scores = "cibadmin --query --xpath '//nvpair[@name=\"master-database\"][@value>0]'"
        self.cluster.wait(lambda: shell(self.cluster[1], scores).count("<nvpair") == 3, "three promotion scores")
        self.cluster.settle()


def root_file_system(release):
    return packages.root_file_system("database", (*PACKAGES, *playbook.PACKAGES), release)
