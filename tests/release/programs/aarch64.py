"""On aarch64 with 16 KiB pages: a mixed, encrypted ring, with the C tools and the Python libraries on both daemons."""

import ctypes
import mmap
import os
import struct
import subprocess

from coroipc import cpu
from corosynclab import DEADLINE, Lab, wait_until
from corosynclab.lab import ENCRYPTED_KNET
from tests.release.programs.traffic import GROUP, exchange, group

DMB_ISH = 0xD5033BBF

assert (os.uname().machine, mmap.PAGESIZE, cpu.WEAKLY_ORDERED, cpu.REFUSAL) == ("aarch64", 16384, True, None)
code = ctypes.string_at(ctypes.cast(cpu.fence.func, ctypes.c_void_p).value, 16)
assert DMB_ISH in struct.unpack("4I", code), f"the fence is not the instruction that herd7 was given: {code.hex()}"

subprocess.run(["modprobe", "--all", "bridge", "veth"], check=True)
with Lab(2, namespaces=True, upstream=[2], totem=ENCRYPTED_KNET | {"token": 30_000}, system={"sched_rr": "no"}) as lab:
    lab[2].start()  # One after the other: they share one emulated CPU.
    wait_until(lambda: lab[2].logged("Completed service synchronization"), "upstream's start", lab.logs, DEADLINE)
    lab.start()
    with group(lab) as clients:
        for size in (1, 1000, 16384, *[400_000] * 6):  # The last ones wrap every ring buffer.
            exchange(lab, clients, size)
        for node in lab:
            assert "Quorate:          Yes" in node.run("corosync-quorumtool").stdout
            assert "\tconnected" in node.run("corosync-cfgtool", "-s").stdout
            assert GROUP in node.run("corosync-cpgtool").stdout
            node.run("corosync-cmapctl", "-s", "release.check", "u64", str(2**40))
            assert f"release.check (u64) = {2**40}" in node.run("corosync-cmapctl").stdout
