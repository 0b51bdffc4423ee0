"""The manual's sudoers line keeps the cluster key out of the I/O log of a real sudo."""

import base64
import contextlib
import re
import shutil

import pytest

from corosynclab.namespaces import Namespaces
from devtools.hosts.container import Machine
from tests.release.booted import SSH, shell
from tests.release.cache import CHECKOUT
from tests.release.fresh_host import INSTALL, fresh_host

LOGIN = "cluster-admin"
AUDITED = "Defaults log_input, log_output, log_stdin, log_stdout, !compress_io, logfile=/var/log/sudo.log\n"
ACCOUNT = f"""
useradd --create-home {LOGIN}
install -D --mode=644 /root/.ssh/authorized_keys /home/{LOGIN}/.ssh/authorized_keys
echo 'User {LOGIN}' >/root/.ssh/config
"""


@pytest.fixture(scope="module")
def tree():
    with fresh_host("package") as root:
        yield root


@pytest.fixture
def hosts(tree, tmp_path):
    """Two hosts, by address, on each of which root logs in to the other as LOGIN."""
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(contextlib.closing(Namespaces((1, 2), tmp_path)))
        machines = {network.addresses(number)[0]: stack.enter_context(Machine(tree, f"node{number}")) for number in (1, 2)}
        first = next(iter(machines.values()))
        for number, machine in enumerate(machines.values(), 1):
            (machine.root / "etc/hosts").write_text("".join(f"{address} {each.name}\n" for address, each in machines.items()))
            machine.boot(f"--network-namespace-path=/run/netns/{network.namespace(number)}")
            if machine is first:
                shell(machine, SSH)
            else:
                shutil.copytree(first.root / "root/.ssh", machine.root / "root/.ssh", dirs_exist_ok=True)
            shell(machine, INSTALL["package"] + ACCOUNT)
        yield machines


def manual_s_rule():
    return re.search(rf"^ *({LOGIN} ALL=.*)", (CHECKOUT / "docs/howto/security.md").read_text(), re.MULTILINE)[1]


@pytest.mark.parametrize("exempt", [False, True], ids=["plain", "manual"])
def test_key_is_in_the_io_log_unless_the_login_has_the_manual_s_rule(hosts, exempt):
    def key():
        return (first.root / "etc/corosync/authkey").read_bytes()

    def logged(machine, secret):
        files = [path.read_bytes() for path in machine.root.glob("var/log/sudo*/**/*") if path.is_file()]
        return any(form in data for data in files for form in (secret, base64.b64encode(secret)))

    first, second = hosts.values()
    rule = manual_s_rule() if exempt else f"{LOGIN} ALL=(root) NOPASSWD: ALL"
    for machine in hosts.values():
        (machine.root / "etc/sudoers.d/cluster").write_text(f"{AUDITED}{rule}\n")
    setup = "corosyncctl setup " + " ".join(f"{machine.name}={address}" for address, machine in hosts.items())
    shell(first, setup)
    sent = key()
    shell(second, f"systemctl stop corosync; rm /etc/corosync/authkey; {setup}")  # Fetches the key from the first host.
    shell(first, "corosyncctl key rotate --ssh")
    assert key() != sent
    assert [logged(second, sent), logged(first, sent), logged(second, key())] == [not exempt] * 3
    assert "corosyncctl agent" in " ".join((second.root / "var/log/sudo.log").read_text().split())
