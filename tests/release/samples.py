"""Rewrites the sample output in the README and the manual: ``make samples``.

The commands run on three booted Debian machines with the default settings. Their network is private to the lab, which lets them
use the documentation addresses. A sample is a ``console`` block whose first line is the prompt and the command.
"""

import contextlib
import re
import shutil
import tempfile
from pathlib import Path

from corosynclab import wait_until
from corosynclab.namespaces import Namespaces
from tests.interop.machine import Machine
from tests.release import picture
from tests.release.booted import FILES, SSH, shell
from tests.release.cache import CHECKOUT
from tests.release.fresh_host import INSTALL, fresh_host

ADDRESSES = {"node1": "192.0.2.11", "node2": "192.0.2.12", "node3": "192.0.2.13"}
SETUP = "corosyncctl setup " + " ".join(f"{name}={address}" for name, address in ADDRESSES.items())
STATUS = "corosyncctl status"
DOCTOR = "corosyncctl doctor"
RESTART = "corosyncctl restart node2"
EXPLAIN = "corosyncctl explain node3 --ssh"
PAGES = {
    SETUP: "docs/start/install.md",
    STATUS: "README.md",
    DOCTOR: "docs/howto/troubleshooting.md",
    RESTART: "docs/howto/restarting.md",
    EXPLAIN: "docs/howto/troubleshooting.md",
}
"""The page that shows each command."""
PROMPT = "root@node1:~# "
DIFF = re.compile(r"^@@ .*\n(?:\+.*\n)+", re.MULTILINE)
"""The new file that ``setup`` prints."""
PASSED = re.compile(r"^(PASS .*\n)(?:PASS .*\n){2,}(PASS .*\n)", re.MULTILINE)
"""A series of checks that ``doctor`` has passed."""
BOOT_ID = "/proc/sys/kernel/random/boot_id"


def abridged(output):
    """Return the output without the file that ``setup`` prints, and with only the ends of each series of passed checks."""
    return PASSED.sub(r"\1…\n\2", DIFF.sub("…\n", output))


def with_sample(page, command, output):
    """Return the text of a page with new output for this command. Raises ValueError unless the page shows it exactly once."""
    head = f"```console\n{PROMPT}{command}\n"
    text, count = re.subn(rf"{re.escape(head)}.*?^```$", lambda _: f"{head}{output}```", page, flags=re.DOTALL | re.MULTILINE)
    if count != 1:
        raise ValueError(f"expected one console block for {command}, got {count}")
    return text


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
