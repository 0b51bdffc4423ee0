"""A private systemd on a lab node, which runs the node's daemon with the unit that corosyncctl installs."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from corosyncctl.commands.install import items
from corosynclab import Node, wait_until

RUNTIME = "/run/manager"
"""Below the node's private /run."""


class ServiceManager:
    """A user instance of systemd, confined to its own control group."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def systemctl(self, *arguments: str, check: bool = True) -> str:
        command = ("env", f"XDG_RUNTIME_DIR={RUNTIME}", "systemctl", "--user", *arguments)
        return self._node.run(*command, check=check).stdout.strip()

    def show(self, name: str, unit: str = "corosync") -> str:
        return self.systemctl("show", "--value", f"--property={name}", unit)


@contextlib.contextmanager
def service_manager(node: Node, other_units: Mapping[str, str]) -> Iterator[ServiceManager]:
    """Start the manager, but no unit. Afterwards, kill everything that it has started."""
    units = node.folder / "units"
    (units / "corosync.service.d").mkdir(parents=True)
    shipped = next(item.content for item in items(Path("/"), openrc=False) if item.path.name == "corosync.service")
    output = f"StandardOutput=append:{node.output}\nStandardError=inherit\n"
    files = {
        "corosync.service": str(shipped),
        "corosync.service.d/lab.conf": f'[Service]\nEnvironment="COROSYNC_OPTIONS=-c {node.file}"\nEnvironmentFile=\n{output}',
        "basic.target": "[Unit]\n",
    }
    for name, text in (files | dict(other_units)).items():
        (units / name).write_text(text)
    group = f"/run/cgroup/{node.lab.name}-{os.getpid()}-{node.number}"
    node.run("sh", "-ec", f"mkdir -p /run/systemd/system {RUNTIME} /run/cgroup; mount -t cgroup2 none /run/cgroup; mkdir {group}")
    node.run("ln", "-s", f"{RUNTIME}/systemd/inaccessible", "/run/systemd")  # The unit's sandbox expects the system manager's.
    variables = f"HOME={RUNTIME} XDG_RUNTIME_DIR={RUNTIME} SYSTEMD_UNIT_PATH={units}"
    mounts = "mount -t tmpfs none /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup"
    systemd = f"{mounts}; {variables} exec /lib/systemd/systemd --user --unit=basic.target"
    try:
        node.popen("sh", "-ec", f"echo $$ >{group}/cgroup.procs; exec unshare --cgroup --mount sh -ec '{systemd}'")
        manager = ServiceManager(node)
        wait_until(lambda: manager.systemctl("is-active", "basic.target", check=False) == "active", "systemd", node.log)
        yield manager
    finally:
        node.run("sh", "-c", f"echo 1 >{group}/cgroup.kill")
        remove = ("find", group, "-depth", "-type", "d", "-delete")
        wait_until(lambda: node.run(*remove, check=False).returncode == 0, "an empty control group", node.log)
