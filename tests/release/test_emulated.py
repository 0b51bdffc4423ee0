"""Tests that need a different CPU architecture or their own kernel."""

from contextlib import closing

import pytest

from corosynclab import wait_until
from tests.release.emulator import AMD64, ARM64, boot, debian_12_kernel
from tests.release.qemu_guest import TIME_LIMIT, Guest, Switch, build_image

WITH_WATCHDOG = r"""
python3 -m venv /opt/corosyncd
/opt/corosyncd/bin/pip install --quiet '.[daemon]'
/opt/corosyncd/bin/corosyncctl install --yes
/opt/corosyncd/bin/corosyncctl config new node1=10.0.0.1 --output /etc/corosync/corosync.conf
sed -i 's/^\(\s*token:\).*/\1 30000/' /etc/corosync/corosync.conf
printf 'resources {\n watchdog_device: /dev/watchdog\n watchdog_timeout: 40\n}\n' >>/etc/corosync/corosync.conf
"""


def program_lines(console):
    """Without the kernel's."""
    return [line for line in console.splitlines() if not line.startswith("[")]


def test_mixed_ring_on_aarch64():
    console = boot(ARM64, "tests.release.programs.aarch64")
    assert "exit status 0\n" in console, console


def test_watchdog_resets_the_machine_only_after_a_crash():
    console = boot(AMD64, "tests.release.programs.watchdog")
    assert program_lines(console)[-3:] == ["survived while fed", "disarmed by a clean shutdown", "killed"], console


def test_confinement_on_aarch64():
    console = boot(ARM64, "tests.release.programs.confinement")
    assert program_lines(console)[-1] == "confined", console


def test_confinement_and_the_reboot_by_the_watchdog_engine_on_linux_6_1():
    console = boot(AMD64, "tests.release.programs.confinement", debian_12_kernel())
    assert "Linux 6.1." in console, console
    assert program_lines(console)[-1] == "confined", console


@pytest.mark.timeout(4 * TIME_LIMIT)
def test_watchdog_under_the_hardened_unit(tmp_path):
    def wait_state(state):
        wait_until(lambda: guest.run("cat /sys/class/watchdog/watchdog0/state") == f"{state}\n", state, guest.log, TIME_LIMIT)

    build_image(tmp_path, (), WITH_WATCHDOG)
    with closing(Switch(tmp_path, [1])), closing(Guest(tmp_path, tmp_path, 1, ())) as guest:
        guest.wait_booted()
        guest.run("systemctl start corosync")
        wait_state("active")
        guest.run("kill -KILL $(pgrep --full '^corosyncd: .*wd'); sleep 60")  # Its successor feeds the device.
        assert "landlock capabilities seccomp" in guest.run("corosync-cmapctl -m stats -g stats.confinement.engine-wd.active")
        guest.run("systemctl stop corosync; test ! -e /run/corosync.watchdog")
        wait_state("inactive")
        guest.run("systemctl start corosync")
        wait_state("active")
        guest.run("systemctl kill --signal=KILL corosync")
        wait_until(lambda: not guest.is_on, "the reset", guest.log, TIME_LIMIT)
