"""Rewrites the sample output in the README and the manual: ``make samples``.

The commands run on three booted Debian machines with the default settings. Their network is private to the lab, which lets them
use the documentation addresses. A sample is a ``console`` block whose first line is the prompt and the command.
"""

import contextlib
import shutil
import tempfile
from pathlib import Path

from corosynclab import wait_until
from corosynclab.namespaces import Namespaces
from devtools.hosts.container import Machine
from tests.release import picture
from tests.release.booted import FILES, SSH, shell
from tests.release.cache import CHECKOUT
from tests.release.fresh_host import INSTALL, fresh_host
from tests.support.samples import ADDRESSES, DOCTOR, EXPLAIN, PAGES, RESTART, SETUP, STATUS, abridged, with_sample

BOOT_ID = "/proc/sys/kernel/random/boot_id"


@contextlib.contextmanager
def installed_hosts():
    """Yield booted machines that have corosyncd and ssh access to each other, but no configuration."""
    hosts = "127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in ADDRESSES.items())
    with contextlib.ExitStack() as stack:
        tree = stack.enter_context(fresh_host("pip"))
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        network = stack.enter_context(contextlib.closing(Namespaces(range(1, len(ADDRESSES) + 1), folder)))
        machines = [stack.enter_context(Machine(tree, name)) for name in ADDRESSES]
        for number, machine in enumerate(machines, 1):
            (machine.root / "etc/hosts").write_text(hosts)
            (machine.root / "etc/nsswitch.conf").write_text(FILES["etc/nsswitch.conf"])
            machine.boot(f"--network-namespace-path=/run/netns/{network.namespace(number)}")
            shell(machine, f"ip address flush dev eth0; ip address add {ADDRESSES[machine.name]}/24 dev eth0; {INSTALL['pip']}")
            # The unit's sandbox does not see the container's own boot id, and explain would take the difference for a reboot.
            shell(machine, f"while mountpoint --quiet {BOOT_ID}; do umount {BOOT_ID}; done")
        shell(machines[0], SSH)
        for machine in machines[1:]:
            shutil.copytree(machines[0].root / "root/.ssh", machine.root / "root/.ssh", dirs_exist_ok=True)
        yield machines


def record(node1, node3):
    """Create a cluster, crash one node and restart another. Return the output of each command."""
    samples = {}

    def run(command):
        # Status 1 reports a warning or a missing node.
        allowed = " || test $? = 1" if command in (DOCTOR, EXPLAIN) else ""
        samples[command] = node1.run("sh", "-c", f"HOME=/root {command} 2>&1{allowed}", timeout=300).stdout

    for command in (SETUP, STATUS, DOCTOR):
        run(command)
    shell(node3, "systemctl kill --signal=KILL --kill-whom=main corosync")
    wait_until(lambda: "Total votes:      2" in shell(node1, "corosync-quorumtool -s"), "a ring without node3")
    run(EXPLAIN)
    shell(node1, "HOME=/root corosyncctl start node3")
    run(RESTART)
    return samples


def main():
    with installed_hosts() as (node1, _, node3):
        samples = record(node1, node3)
    for command, output in samples.items():
        page = CHECKOUT / PAGES[command]
        page.write_text(with_sample(page.read_text(), command, abridged(output)))
    picture.retake()


if __name__ == "__main__":
    main()
