"""Two fenced Debian 13 hosts that run nginx and a replicated PostgreSQL under Pacemaker 3, and a client outside them.

The hosts run the checkout itself. nginx is a unit, with its pages on a shared disk. Each service has a virtual address.
"""

import contextlib
import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from corosynclab import wait_until
from corosynclab.namespaces import Namespaces
from corosynclab.waiting import execute
from devtools.hosts.container import Machine
from devtools.hosts.systemd import write_files
from devtools.stack.cluster import monitor, unsettled
from devtools.stack.installation import AGENTS, write_cib
from tests.release import packages
from tests.release.booted import COMMAND_SECONDS, FILES, POWER_OFF, SSH, power_switch
from tests.release.cache import CHECKOUT, cached_by

NODES, CLIENT = (1, 2), 3
PACKAGES = ("nginx", "apache2", "nfs-kernel-server", "postgresql", "resource-agents", "crmsh", "curl", "kmod", "psmisc")
PROGRAMS, DATA = "/usr/lib/postgresql/17/bin", "/var/lib/postgresql/17/main"
LOCK = "/var/lib/postgresql/tmp/PGSQL.lock"
"""The file with which the agent keeps a former primary from starting."""
SOFTWARE = f"""
export COROSYNCD_COMPILE=0
{packages.EDITABLE}
apt-get update
mkdir /root/dist/packages
cd /root/dist/packages
apt-get download nginx nginx-common iproute2 psmisc mount
"""
HOST_FILES = {name: FILES[name] for name in ("etc/nsswitch.conf", "etc/default/pacemaker")} | {
    "usr/sbin/policy-rc.d": "#!/bin/sh\nexit 101\n",
    "etc/pacemaker/switch-password": "secret\n",
    "etc/nginx/sites-available/default": "server { listen 80; root /srv/web; }\n",
    "etc/postgresql/17/main/conf.d/lab.conf": "listen_addresses = '*'\nssl = off\nwal_retrieve_retry_interval = 1s\n",
    "etc/postgresql/17/main/pg_hba.conf": """
local all all trust
host replication all samenet scram-sha-256
host all all samenet scram-sha-256
""",
}
UNWANTED_UNITS = ("corosync*", "pacemaker*", "nginx*", "apache*", "postgresql*", "nfs*", "rpc*", "logd*", "e2scrub*", "*.timer")
INSTALL = """
/opt/corosyncd/bin/corosyncctl install --yes
mkdir /srv/web
echo '*:*:*:postgres:secret' | install -o postgres -m 600 /dev/stdin /var/lib/postgresql/.pgpass
install -d -o postgres /var/lib/postgresql/tmp
"""
FIRST_PRIMARY = """
systemctl start postgresql@17-main
psql -U postgres -c "ALTER ROLE postgres PASSWORD 'secret'" -c 'CREATE TABLE writes (time timestamp)'
systemctl stop postgresql@17-main
"""
FENCING = """
primitive fence-node1 stonith:fence_lab params pcmk_host_list=node1 switch=/lab/node1/power-off \
    password_file=/etc/pacemaker/switch-password op monitor interval=60s
primitive fence-node2 stonith:fence_lab params pcmk_host_list=node2 switch=/lab/node2/power-off \
    password_file=/etc/pacemaker/switch-password op monitor interval=60s
location fence-node1-place fence-node1 -inf: node1
location fence-node2-place fence-node2 -inf: node2
property stonith-enabled=true stonith-action=off priority-fencing-delay=1s node-health-strategy=migrate-on-red \
    load-threshold=10000% node-action-limit=8
rsc_defaults resource-stickiness=100 priority=1
op_defaults timeout=120s
"""
"""The load threshold keeps Pacemaker from throttling its actions on a busy machine."""
SERVICES = """
primitive pages Filesystem params device=/dev/shared directory=/srv/web fstype=ext4 op monitor interval=60s
primitive web-address IPaddr2 params ip={web} cidr_netmask=24 op monitor interval=60s
primitive nginx systemd:nginx op monitor interval=60s
group web pages web-address nginx
location web-role web rule -inf: not_defined role or role ne web
primitive database pgsql params pgctl={programs}/pg_ctl psql={programs}/psql pgdata={data} \
    config=/etc/postgresql/17/main/postgresql.conf socketdir=/var/run/postgresql tmpdir=/var/lib/postgresql/tmp \
    rep_mode=async node_list="node1 node2" master_ip={database} xlog_check_count=1 \
    op monitor interval=10s role=Unpromoted op monitor interval=5s role=Promoted
clone databases database meta promotable=true notify=true
primitive database-address IPaddr2 params ip={database} cidr_netmask=24 op monitor interval=60s
colocation database-address-place inf: database-address databases:Promoted
order database-address-up Mandatory: databases:promote database-address:start symmetrical=false
order database-address-down Optional: databases:demote database-address:stop symmetrical=false
"""


def root_file_system():
    return packages.root_file_system("services", PACKAGES, "trixie")


def software():
    """Return the content of /opt/corosyncd, which runs the source in /src. Its ``packages`` are those that a test may remove."""

    def fill(folder):
        with Machine(root_file_system()) as machine:
            machine.prepare(SOFTWARE, CHECKOUT)
            shutil.copytree(machine.root / "root/dist", folder, symlinks=True, dirs_exist_ok=True)

    return cached_by("services-software", (SOFTWARE, (CHECKOUT / "pyproject.toml").read_text()), fill)


class Site:
    """The hosts, by name. ``disk`` is the block device that they share."""

    def __init__(self, machines, network, folder, disk):
        self.hosts = {machine.name: machine for machine in machines}
        self.network, self.folder, self.disk = network, folder, disk
        self.addresses = {name: network.addresses(number)[0] for name, number in (("web", 100), ("database", 101))}
        self._numbers = dict(zip(self.hosts, NODES, strict=True))
        self._tree, self._software = root_file_system(), software()

    def peer(self, name):
        (other,) = set(self.hosts) - {name}
        return other

    def shell(self, name, script, *, check=True):
        """Run a script on a host, and return its output. $HOST is that host, and $PEER the other. Raises LabError."""
        variables = f"HOST={name}; PEER={self.peer(name)}; export HOME=/root PATH=/usr/local/sbin:/usr/local/bin:$PATH"
        return self.hosts[name].run("sh", "-euc", f"{variables}\n{script}", check=check, timeout=COMMAND_SECONDS).stdout

    def configure(self, text):
        """Add to the CIB, in the syntax of crmsh."""
        self.shell("node1", f"crm --force configure load update - <<'END'\n{text}\nEND")

    # Building the cluster

    def start(self):
        """Form a fenced cluster without services."""
        with ThreadPoolExecutor() as pool:
            list(pool.map(self._install, self.hosts))
        self.shell("node1", SSH)
        shutil.copytree(self.hosts["node1"].root / "root/.ssh", self.hosts["node2"].root / "root/.ssh", dirs_exist_ok=True)
        members = " ".join(f"{name}={self.network.addresses(number)[0]}" for name, number in self._numbers.items())
        self.shell("node1", f"corosyncctl setup --name web --two-node {members}")
        for name, machine in self.hosts.items():
            write_cib(machine)
            self.shell(name, "systemctl enable --now corosync pacemaker")
        self.settle()
        self.configure(FENCING)

    def _install(self, name):
        root = self.hosts[name].root
        hosts = "".join(f"{self.network.addresses(number)[0]} {other}\n" for other, number in self._numbers.items())
        write_files(root, HOST_FILES | AGENTS | {"etc/hosts": f"127.0.0.1 localhost\n{hosts}"})
        device = self.disk.stat().st_rdev  # The agent would unmount a bind mount of the device.
        write_files(root, {"etc/tmpfiles.d/shared.conf": f"b /dev/shared 0600 - - - {os.major(device)}:{os.minor(device)}\n"})
        write_files(self.folder, {f"{name}/power-off": POWER_OFF.format(name=name)})
        for pattern in UNWANTED_UNITS:
            for link in root.glob(f"etc/systemd/system/*.wants/{pattern}"):
                link.unlink()
        self.boot(name)
        self.shell(name, INSTALL)

    def start_services(self):
        """Start both services on node1, and then the replica."""
        self.shell("node1", FIRST_PRIMARY)
        self.shell("node1", "crm_attribute --node node1 --name role --update web; crm_standby --node node2 --update on")
        self.configure(SERVICES.format(programs=PROGRAMS, data=DATA, **self.addresses))
        self.wait_working("node1")
        self.copy_database("node2")
        self.shell("node1", "crm_attribute --node node2 --name role --update web; crm_standby --node node2 --delete")
        self.wait_healthy("node1")

    def copy_database(self, name):
        """Make a host a replica of the current primary."""
        copy = f"{PROGRAMS}/pg_basebackup --host={self.addresses['database']} --pgdata={DATA} --checkpoint=fast --no-sync"
        self.shell(name, f"cd /; rm -rf {DATA} {LOCK}; runuser postgres -c '{copy}'")

    # Power

    def boot(self, name, target="multi-user.target"):
        number = self._numbers[name]
        self.network.plug(number, into_switch=True)
        self.hosts[name].boot(
            f"--network-namespace-path=/run/netns/{self.network.namespace(number)}",
            "--drop-capability=CAP_SYS_BOOT",
            f"--bind={self.folder}:/lab",
            f"--bind={CHECKOUT}:/src",  # It is writable for the sake of __pycache__.
            f"--bind-ro={self._software}:/opt/corosyncd",
            f"--bind-ro={self._software}/packages:/srv/packages",
            f"systemd.unit={target}",
        )

    def fence(self, name):
        """Cut a host's power. Its network namespace outlives it, so the virtual addresses are removed."""
        number = self._numbers[name]
        self.network.plug(number, into_switch=False)
        self.hosts[name].power_off()
        execute("ip", "-n", self.network.namespace(number), "address", "flush", "dev", "eth0", "secondary")

    # Observations

    def doctor(self, name):
        """Return the checks of ``doctor --ssh``."""
        return json.loads(self.shell(name, "corosyncctl doctor --ssh --json", check=False))["findings"]

    def down(self):
        """Return the services that fail the client, which fetches a page and commits a row."""
        client = ("ip", "netns", "exec", self.network.namespace(CLIENT))
        execute(*client, "ip", "neighbour", "flush", "all")
        database = f"host={self.addresses['database']} user=postgres password=secret connect_timeout=5"
        requests = {
            "web": ("curl", "--fail", "--noproxy", "*", "--max-time", "5", f"http://{self.addresses['web']}/shared.html"),
            "database": (f"{PROGRAMS}/psql", database, "--command", "INSERT INTO writes VALUES (now())"),
        }
        return [
            name for name, words in requests.items() if execute(*client, "chroot", self._tree, *words, check=False).returncode
        ]

    def wait(self, probe, what, viewer):
        def explain():
            return self.shell(viewer, "crm_mon -1 --inactive --show-node-attributes", check=False)

        return wait_until(probe, what, explain, COMMAND_SECONDS, interval=1)

    def wait_idle(self, viewer):
        self.shell(viewer, f"crm_resource --wait --timeout={COMMAND_SECONDS:.0f}s")

    def wait_working(self, viewer):
        self.wait(lambda: not self.down(), "both services to work", viewer)

    def settle(self):
        self.wait(lambda: not unsettled(self.hosts), "both nodes to be online", "node1")
        self.wait_idle("node1")

    def replica_can_be_promoted(self, active):
        score = f"node_attributes/node[@name='{self.peer(active)}']/attribute[@name='master-database'][@value='100']"
        return monitor(self.hosts[active]).find(score) is not None

    def wait_healthy(self, active):
        self.wait(lambda: self.replica_can_be_promoted(active), "a streaming replica", active)
        self.wait_idle(active)

    def save_logs(self, folder):
        for name, machine in self.hosts.items():
            if machine.powered:
                (folder / f"{name}.journal").write_text(self.shell(name, "journalctl --output=short-precise"))


@contextlib.contextmanager
def _shared_disk(folder):
    """Yield a loop device with a file system that holds one page."""
    write_files(folder, {"pages/shared.html": "shared\n"})
    execute("mkfs.ext4", "-q", "-d", folder / "pages", folder / "disk", "256M")
    device = execute("losetup", "--find", "--show", folder / "disk").stdout.strip()
    try:
        yield Path(device)
    finally:
        execute("losetup", "--detach", device)
        (folder / "disk").unlink()


@contextlib.contextmanager
def fenced_site(folder, logs):
    """Yield a site without services. ``folder`` is an empty directory, and ``logs`` receives the hosts' journals."""
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(contextlib.closing(Namespaces((*NODES, CLIENT), folder)))
        disk = stack.enter_context(_shared_disk(folder))
        machines = [stack.enter_context(Machine(root_file_system(), f"node{number}")) for number in NODES]
        site = Site(machines, network, folder, disk)
        stack.enter_context(power_switch(site))
        stack.callback(site.save_logs, logs)
        site.start()
        yield site
