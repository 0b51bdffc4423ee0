"""The watchdog on the kernel's i6300esb driver. If all is well, the machine is reset before this program ends."""

import subprocess
import time
from pathlib import Path

from corosynclab import Lab, wait_until

TIMEOUT = 12
DEVICE = Path("/sys/class/watchdog/watchdog0")


def state():
    return " ".join((DEVICE / name).read_text().strip() for name in ("state", "timeout"))


def start(lab):
    lab.start()
    wait_until(lambda: state() == f"active {TIMEOUT}", "the watchdog", lab.logs)


subprocess.run(["modprobe", "i6300esb"], check=True)
with Lab(1, resources={"watchdog_device": "/dev/watchdog", "watchdog_timeout": TIMEOUT}) as lab:
    start(lab)
    time.sleep(1.5 * TIMEOUT)
    print("survived while fed")
    assert lab[1].stop() == 0
    assert state().startswith("inactive")
    print("disarmed by a clean shutdown")
    start(lab)
    lab[1].kill()
    print("killed")
    time.sleep(3 * TIMEOUT)
    print("NOT RESET")
