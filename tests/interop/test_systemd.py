"""``corosyncctl install`` beside the distribution's packages: which units a boot would start. Nothing is started."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from corosyncctl.commands.install import items

pytestmark = [pytest.mark.interop, pytest.mark.timeout(60)]

DISTRIBUTION = Path("/lib/systemd/system")
SYSTEMD = Path("/lib/systemd/systemd")
NOBODY = "65534"
"""systemd computes a boot for an ordinary user only."""


@pytest.fixture
def host() -> Iterator[Path]:
    """The root of a host on which corosync and Pacemaker are installed, and corosyncd's unit over them in /etc."""
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        root.chmod(0o755)
        packaged, local = root / "usr/lib/systemd/system", root / "etc/systemd/system"
        packaged.mkdir(parents=True)
        local.mkdir(parents=True)
        for name in ("corosync.service", "pacemaker.service"):
            shutil.copy(DISTRIBUTION / name, packaged)
        unit = next(item for item in items(root, openrc=False) if item.path.name == "corosync.service")
        assert isinstance(unit.content, str)
        (local / "corosync.service").write_text(unit.content)
        yield root


def test_pacemaker_starts_with_corosyncd_once_its_unit_is_installed(host: Path) -> None:
    local = host / "etc/systemd/system"
    subprocess.run(["systemctl", f"--root={host}", "enable", "corosync.service"], capture_output=True, check=True)
    (local / "boot.target").write_text("[Unit]\nWants=pacemaker.service\n")
    done = subprocess.run(
        ["setpriv", "--reuid", NOBODY, "--regid", NOBODY, "--clear-groups", SYSTEMD, "--test", "--system", "--unit=boot.target"],
        env=os.environ
        | {
            "SYSTEMD_LOG_LEVEL": "debug",
            "SYSTEMD_LOG_TARGET": "console",
            "SYSTEMD_UNIT_PATH": f"{local}:{host}/usr/lib/systemd/system:{DISTRIBUTION}",
        },
        capture_output=True,
        text=True,
        check=False,
    )
    output = done.stdout + done.stderr
    jobs = re.findall(r"Installed new job (\S+)/start", output)
    assert {job for job in jobs if job.startswith(("corosync", "pacemaker"))} == {"corosync.service", "pacemaker.service"}
    # The unit in /etc counts, not the one of the distribution's package.
    assert re.search(r"corosyncd -f", output)
