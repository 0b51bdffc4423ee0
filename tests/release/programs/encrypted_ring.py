"""Form an encrypted ring of three nodes with the installed corosyncd, and use it before and after an engine's crash.

Run it as a script, so that the checkout's packages are not importable.
"""

import os
import signal

from traffic import exchange, group

import corosyncd
from corosynclab import Lab, wait_until
from corosynclab.lab import ENCRYPTED_KNET

with Lab(3, totem=ENCRYPTED_KNET) as lab:
    lab.start()
    engine = lab[1].pid_of("cpg")
    os.kill(engine, signal.SIGKILL)
    wait_until(lambda: lab[1].pid_of("cpg") != engine, "a new engine", lab.logs)
    with group(lab) as clients:
        for size in (100, 500_000):
            exchange(lab, clients, size)
    lab[1].wait_logged("corosyncd runs ")
    print("compiled" if lab[1].logged("corosyncd runs compiled") else "pure", corosyncd.__file__)
