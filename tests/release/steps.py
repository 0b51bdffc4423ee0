"""The steps of ``make release-check``. Every test belongs to one of them or to CI: see tests/unit/project/test_gates.py."""

from typing import NamedTuple

PYTEST = "python -m pytest --timeout 7200 --tb short tests/release/"
COMPILER = ("gcc", "libc6-dev", "make")
LAB = ("corosync", "iproute2", "nftables")
C_CLIENTS = (*LAB, *COMPILER, "libcpg-dev", "libcmap-dev", "libquorum-dev", "libvotequorum-dev")
DEVICE = ("corosync-qdevice", "corosync-qnetd", "libnss3-tools")
MACHINES = ("mmdebstrap", "systemd-container")
EMULATOR = ("mmdebstrap", "cpio", "kmod", "python3-pip")
CLUSTER_STACK = ("systemd", "pacemaker", "pacemaker-cli-utils", "resource-agents", *DEVICE)
NOT_IN_DEBIAN = {
    "herd7": "install herdtools7, for example with `opam install herdtools7`",
    "micromamba": "install it from conda-forge",
}


class Step(NamedTuple):
    command: str
    """Run in the checkout; ``python`` stands for the environment's interpreter."""
    needs: tuple[str, ...] = ()
    """Debian packages, and programs of NOT_IN_DEBIAN."""


STEPS = {
    "barriers": Step(f"{PYTEST}test_barriers.py", ("herd7",)),
    "upgrade": Step(f"{PYTEST}test_upgrade.py", LAB),
    "package": Step("python -m pytest tests/interop/test_package.py", (*LAB, *MACHINES)),
    "debian12": Step(f"{PYTEST}test_debian.py -k bookworm", MACHINES),
    "debian13": Step(f"{PYTEST}test_debian.py -k trixie", MACHINES),
    "install": Step(f"{PYTEST}test_install.py", (*COMPILER, *MACHINES, "python3-venv", "micromamba")),
    "pythons": Step("make pythons", COMPILER),
    "python3.14": Step(f"{PYTEST}test_pythons.py -k conda", (*COMPILER, "micromamba")),
    "oldest": Step(f"{PYTEST}test_pythons.py -k oldest", (*COMPILER, "micromamba")),
    "musl": Step(
        f"{PYTEST}test_pythons.py -k musl",
        (*COMPILER, "mmdebstrap", "musl-tools", "patchelf", "automake", "libtool", "libltdl-dev"),
    ),
    "aarch64": Step(f"{PYTEST}test_emulated.py -k aarch64", (*EMULATOR, "qemu-system-arm")),
    "watchdog": Step(f"{PYTEST}test_emulated.py -k watchdog", (*EMULATOR, "qemu-system-x86")),
    "failover": Step("python -m pytest tests/interop/test_systemd.py -k failover_time", (*LAB, "systemd")),
    "fencing": Step(f"{PYTEST}test_fencing.py", (*LAB, *CLUSTER_STACK)),
    "pauses": Step(f"{PYTEST}test_pauses.py", (*LAB, *COMPILER, *CLUSTER_STACK)),
    "owners": Step(f"{PYTEST}test_owners.py", (*MACHINES, "qemu-system-x86", "e2fsprogs")),
    "extensive": Step("make extensive", ("groff-base",)),
    "load": Step("python -m pytest tests/interop/test_load.py", C_CLIENTS),
    "compare": Step("make compare SCENARIOS=200 SEED=1", (*C_CLIENTS, *DEVICE)),
    "sick": Step("make compare SCENARIOS=20 SEED=1000", (*C_CLIENTS, *DEVICE)),
    "campaign": Step("python -m corosyncsim campaign"),
    "quarantine": Step("python -m tests.simulation.sick_nodes 1-500"),
    "incidents": Step("make incidents", (*LAB, "iputils-ping")),
    "diagnosis": Step("make diagnosis", (*C_CLIENTS, *DEVICE, "iputils-ping")),
    "monitoring": Step("make monitoring", (*LAB, "prometheus", "chromium")),
    "reload": Step("make reconfigure STEPS=20 SEED=1", C_CLIENTS),
    "bounds": Step("make bounds", LAB),
    "changes": Step("make changes STEPS=30 SEED=1", (*C_CLIENTS, *DEVICE, "openssh-server")),
    "replication": Step("make replication MINUTES=2", LAB),
    "fuzz": Step("make fuzz SEED=1"),
    "chaos": Step("make chaos MINUTES=2 SEED=1 TRANSPORT=udpu", C_CLIENTS),
    "soak": Step("make soak MINUTES=1 SEED=1", C_CLIENTS),
    "bench": Step("python -m pytest tests/interop/test_bench.py", C_CLIENTS),
}
