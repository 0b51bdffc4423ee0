"""Mixed rings with Corosync 3.1.10, the version of Proxmox VE 9, from Debian 14's package."""

from devtools.hosts.container import Machine
from tests.release.cache import TIME_LIMIT, copy_source, debian

LIBRARIES = ("libcpg-dev", "libcmap-dev", "libquorum-dev", "libvotequorum-dev", "gcc", "libc6-dev", "make")
PACKAGES = (*LIBRARIES, "corosync", "iproute2", "nftables", "systemd-sysv", "dbus", "procps", "python3-dev", "python3-venv")
INSTALL = """
systemctl disable corosync
cp -r . /root
python3 -m venv /opt/corosyncd
/opt/corosyncd/bin/pip install --quiet --editable '/root[test]'
"""
SUITES = [f"tests/interop/test_{name}.py" for name in ("mixed_rings", "knet", "votequorum")]


def test_mixed_rings_with_corosync_3_1_10(tmp_path):
    copy_source(tmp_path)
    with Machine(debian("interop", "forky", PACKAGES), "lab") as node:
        node.prepare(INSTALL, tmp_path, TIME_LIMIT)
        node.boot()
        assert "'3.1.10'" in node.run("corosync", "-v").stdout
        python = ("env", "COROSYNCD_FORBID_SKIPS=1", "/opt/corosyncd/bin/python", "-m")
        assert node.run(*python, "tests.release.programs.mixed_reload", timeout=600).stdout.endswith("all nodes survived\n")
        node.run(*python, "pytest", "--tb=short", "-m", "not extensive", *SUITES, timeout=TIME_LIMIT)
