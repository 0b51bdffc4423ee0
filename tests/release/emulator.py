"""Debian 13 with its own kernel under QEMU's software emulation. The machine lives in memory and has no network card."""

import re
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.release.cache import CHECKOUT, builder, cached, copy_source, shell

TIME_LIMIT = 1500
"""Seconds from power-on to power-off."""


class Board(NamedTuple):
    architecture: str
    cpu: str
    kernel: str
    console: str
    qemu: str


AMD64 = Board("amd64", "x86_64", "linux-image-amd64", "ttyS0", "qemu-system-x86_64 -device i6300esb")
ARM64 = Board("arm64", "aarch64", "linux-image-arm64-16k", "ttyAMA0", "qemu-system-aarch64 -machine virt -cpu neoverse-n1")

PACKAGES = """
base-files base-passwd bash coreutils dash grep iproute2 kmod mount nftables util-linux corosync libatomic1
python3-cryptography python3-lz4 python3-rich python3-setproctitle python3-uvloop python3-yaml python3-zstandard
"""
COMPILE = """
compile() {  # Under emulation, compiling the modules would take minutes at every boot.
    mapfile -t loader < <(find "$BUILDER/usr/lib" -maxdepth 2 -name 'ld-linux-*')
    "$loader" --library-path "${loader%/*}" "$BUILDER/usr/bin/python3.13" -m compileall -qq \
        --invalidation-mode unchecked-hash "$@" || true
}
"""
SYSTEM = r"""
mmdebstrap --quiet --variant=extract --architectures="$ARCHITECTURE" --include="$(echo $PACKAGES)" trixie root
python3 -m pip install --quiet --only-binary :all: --python-version 3.13 --platform "manylinux2014_$CPU" \
    --platform "manylinux_2_28_$CPU" --no-compile --target root/usr/lib/python3/dist-packages $BUNDLED
mv root/boot/vmlinuz-* kernel
cd root
version=$(ls usr/lib/modules)
for module in bridge veth i6300esb; do
    depmod --basedir . "$version"
    modprobe --dirname . --set-version "$version" --show-depends $module | awk '$1 == "insmod" { print $2 }' || true
done | sed 's|.*/kernel/|kernel/|' | sort -u | tar -C "usr/lib/modules/$version" -cf ../modules.tar -T -
rm -rf "usr/lib/modules/$version/kernel" usr/lib/linux-image-* usr/share/{doc,locale,man} var/cache/apt var/lib/apt
tar -C "usr/lib/modules/$version" -xf ../modules.tar
depmod --basedir . "$version"
cp usr/share/base-passwd/passwd.master etc/passwd
cp usr/share/base-passwd/group.master etc/group
touch etc/hosts etc/nsswitch.conf
rm etc/corosync/corosync.conf
compile usr/lib/python3 usr/lib/python3.13
find . | cpio --quiet --create --format=newc >../system.cpio
cd .. && rm -r root modules.tar
"""
INIT = """#!/bin/bash
export PATH=/usr/sbin:/usr/bin PYTHONPATH=/src PYTHONUNBUFFERED=1
if [ "$1" != switched ]; then  # Mount namespaces cannot be entered while the root is the initramfs itself.
    mkdir /root.new && mount --bind / /root.new && cd /root.new && mount --move . / && exec chroot . /init switched
fi
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
mkdir -p /dev/shm /var/lib/corosync; mount -t tmpfs shm /dev/shm; ln -sfn /run /var/run
ip link set lo up
# Emulation is some twenty times slower than hardware, so the lab has to wait longer.
cd /src && python3 -c 'from corosynclab import waiting; waiting.DEADLINE = 400.0; import {module}' 2>&1 | cat
echo "exit status ${{PIPESTATUS[0]}}"
python3 -c 'import ctypes, termios; termios.tcdrain(1); ctypes.CDLL(None).reboot(0x4321FEDC)'  # Power off.
"""
IMAGE = """
compile src/{coro,lib}*
chmod +x init
{ cat "$SYSTEM/system.cpio"; find init src | cpio --quiet --create --format=newc; } >initrd
"""


def system(board):
    """Return the directory with the board's kernel and its system as an initramfs."""
    bundled = (CHECKOUT / "packaging/debian/bundled.txt").read_text()
    return cached(
        f"emulated-{board.architecture}",
        COMPILE + SYSTEM,
        ARCHITECTURE=board.architecture,
        CPU=board.cpu,
        PACKAGES=f"{PACKAGES} {board.kernel}",
        BUNDLED=" ".join(re.findall(r"^\w+==[\d.]+$", bundled, re.MULTILINE)),
        BUILDER=builder("trixie"),
    )


def debian_12_kernel():
    """Return Linux 6.1 for AMD64, whose Landlock has ABI version 2. Its modules are left out."""
    script = """
        mmdebstrap --quiet --variant=extract --include=linux-image-amd64 bookworm root
        mv root/boot/vmlinuz-* kernel
        rm -r root
    """
    return cached("kernel-bookworm", script) / "kernel"


def boot(board, module, kernel=None):
    """Run a module of the checkout in a new machine, and return the console's output up to power-off or reset."""
    files = system(board)
    kernel = kernel or files / "kernel"
    with TemporaryDirectory(prefix="emulator-") as folder:
        Path(folder, "init").write_text(INIT.format(module=module))
        copy_source(Path(folder, "src"), "*.py")
        shell(COMPILE + IMAGE, cwd=folder, SYSTEM=files, BUILDER=builder("trixie"))
        options = "-accel tcg -m 3G -nodefaults -display none -serial stdio -no-reboot"
        command = [*board.qemu.split(), *options.split(), "-kernel", kernel, "-initrd", f"{folder}/initrd"]
        command += ["-append", f"console={board.console} quiet panic=-1 mitigations=off cryptomgr.notests"]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, timeout=TIME_LIMIT, check=True)
    return done.stdout.decode(errors="replace").replace("\r", "")
