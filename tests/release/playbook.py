"""Runs the manual's example playbook on a booted cluster, with node1 as the control node."""

import re
import shutil

from corosynclab.waiting import execute
from tests.release.booted import COMMAND_SECONDS, Command, shell
from tests.release.cache import CHECKOUT

PACKAGES = ("ansible-core", "python3-apt")


def play(cluster, transcript, status=0):
    """Run the playbook with the pure package, check its exit status, and return the number of changes on each node."""
    folder = cluster[1].root / "root/play"
    if not folder.exists():
        (folder / "dist").mkdir(parents=True)
        shutil.copy(cluster.current_package, folder / "dist")
        execute("sh", "-ec", 'cd "$0"; dpkg-scanpackages . >Packages', folder / "dist")
        shutil.copy(CHECKOUT / "docs/examples/cluster.yml", folder)
        hosts = (f"{cluster.name(number)} nodeid={number} ring0_addr={cluster.address(number)}\n" for number in cluster.numbers)
        (folder / "inventory").write_text(f"[all:vars]\nansible_pipelining=true\n[cluster]\n{''.join(hosts)}")
        shell(cluster[1], "umask 077; head -c 256 /dev/urandom >play/authkey")
    line = "ansible-playbook -u root -i play/inventory -e corosyncd_packages=corosyncd play/cluster.yml"
    command = Command(cluster[1], line, transcript, len(cluster.nodes) * COMMAND_SECONDS)
    assert command.wait() == status, command.output()
    return [int(count) for count in re.findall(r"changed=(\d+)", command.output())]
