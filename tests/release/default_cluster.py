"""Gives a cluster under systemd the configuration that ``setup`` writes, and checks which build it runs."""

from pathlib import Path

from devtools.lab.operated import Operated


def set_up(cluster):
    """Replace the lab's configuration and key with those of ``setup``, which also starts the units."""
    operator = Operated(cluster.lab)
    operator.stand_in_for_ssh()
    for host in cluster.hosts:
        host.node.file.unlink()
        host.node.key_file.unlink()
    status, output = operator.ctl(1, "setup " + " ".join(f"{host.name}={host.node.address}" for host in cluster.hosts))
    print(output)
    assert status == 0


def runs_compiled(host):
    return "/corosyncd/totem/ring." in Path(f"/proc/{host.main_pid()}/maps").read_text()
