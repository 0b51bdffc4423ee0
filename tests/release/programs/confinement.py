"""Confinement on this kernel and CPU. If all is well, the confined watchdog engine reboots the machine."""

import os
import time

from corosynclab import Lab
from libcmap import Cmap, ValueType
from tests.support.confinement import PERMITTED, prepare, successes

print(*os.uname()[::2])
with Lab(1, totem={"token": 30_000}, system={"sched_rr": "no"}) as lab:
    os.environ["PYTHONPATH"] += f":{prepare(lab)}"
    lab.start()
    for role, permitted in PERMITTED.items():
        found = successes(lab[1], role)
        assert found == permitted, (role, found ^ permitted)
    assert not lab[1].logged("Processes run without"), lab.logs()
    print("confined")
    with lab[1].connect(Cmap) as cmap:
        cmap.set("resources.process.1.recovery", "reboot")
        cmap.set("resources.process.1.last_updated", 1, ValueType.UINT64)
        cmap.set("resources.process.1.state", "failed")
        time.sleep(120)
    print("NOT RESET", lab.logs())
