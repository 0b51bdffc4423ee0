"""Tests that need a different CPU architecture or their own kernel."""

import pytest

from corosynclab import wait_until
from devtools.hosts.emulated import SYSTEM, TIME_LIMIT, EmulatedGuest
from tests.release.cache import CHECKOUT, debian
from tests.release.emulator import AMD64, ARM64, boot, debian_12_kernel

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
def test_watchdog_under_the_hardened_unit(tmp_path, request):
    def shell(script):
        return guest.run("bash", "-euc", script).stdout

    def wait_state(state):
        wait_until(lambda: shell("cat /sys/class/watchdog/watchdog0/state") == f"{state}\n", state, guest.log, TIME_LIMIT)

    guest = EmulatedGuest(tmp_path, debian("qemu-guest", "trixie", SYSTEM), WITH_WATCHDOG, CHECKOUT)
    request.addfinalizer(guest.power_off)
    guest.boot()
    shell("systemctl start corosync")
    wait_state("active")
    shell("kill -KILL $(pgrep --full '^corosyncd: .*wd'); sleep 60")  # Its successor feeds the device.
    assert "landlock capabilities seccomp" in shell("corosync-cmapctl -m stats -g stats.confinement.engine-wd.active")
    shell("systemctl stop corosync; test ! -e /run/corosync.watchdog")
    wait_state("inactive")
    shell("systemctl start corosync")
    wait_state("active")
    shell("systemctl kill --signal=KILL corosync")
    wait_until(lambda: not guest.powered, "the reset", guest.log, TIME_LIMIT)
