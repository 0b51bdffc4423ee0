"""An emulated Debian 13 machine with systemd and a hardware watchdog. Its network interface leads nowhere."""

import base64
import select
import shlex
import socket
import subprocess

from corosynclab import LabError
from corosynclab.waiting import execute
from devtools.hosts.container import NAME, Machine

TIME_LIMIT = 600
"""Seconds for a boot, a command or a recovery. Emulation is some twenty times slower than hardware."""
SYSTEM = ("systemd-sysv", "udev", "dbus", "kmod", "iproute2", "procps", "python3-venv", "linux-image-amd64", "tiny-initramfs")
PREPARE = r"""
mktirfs -o /boot/initrd -m no -M no --include-modules=virtio_pci,virtio_blk,crc32c,ext4 "$(ls /lib/modules)"
cp /boot/vmlinuz-* /boot/kernel
cat >/usr/local/bin/lab-shell <<'END'
#!/bin/bash
exec 3<>/dev/virtio-ports/shell
echo booted >&3
while read -r script <&3; do
    base64 -d <<<"$script" >/run/script
    bash -eu /run/script >/run/output 2>&1 </dev/null 3>&-
    echo "$? $(base64 -w0 /run/output)" >&3
done
END
chmod +x /usr/local/bin/lab-shell
printf '[Unit]\nAfter=%s\nRequires=%s\n[Service]\nExecStart=/usr/local/bin/lab-shell\n' \
    'dev-virtio\x2dports-shell.device' 'dev-virtio\x2dports-shell.device' >/etc/systemd/system/lab-shell.service
systemctl add-wants multi-user.target lab-shell
systemctl mask getty.target serial-getty@ttyS0 timers.target ldconfig systemd-binfmt systemd-journal-catalog-update \
    systemd-journal-flush systemd-logind systemd-sysusers systemd-update-done systemd-user-sessions
rm -r /usr/lib/systemd/system-generators
"""
KERNEL_OPTIONS = (
    "root=/dev/vda rootfstype=ext4 rw console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests net.ifnames=0 "
    "systemd.journald.forward_to_console=1 systemd.default_device_timeout_sec=600 systemd.default_timeout_start_sec=600"
)


class EmulatedGuest:
    """A machine with the address 10.0.0.1. A reset turns it off."""

    name = NAME

    def __init__(self, folder, tree, script, source):
        """Build a disk in ``folder`` from a root file system with SYSTEM. ``script`` runs there, in a copy of ``source``."""
        self._folder, self._qemu = folder, None
        with Machine(tree) as machine:
            machine.prepare(PREPARE + script, source)
            execute("mke2fs", "-q", "-t", "ext4", "-d", machine.root, folder / "disk", "3G", timeout=TIME_LIMIT)
            execute("cp", machine.root / "boot/kernel", machine.root / "boot/initrd", folder)

    @property
    def powered(self):
        """False from the moment of a reset: QEMU closes the shell's port as it exits."""
        if self._qemu is None:
            return False
        poll = select.poll()
        poll.register(self._shell, select.POLLRDHUP)
        return not poll.poll(0)

    def boot(self):
        self.power_off()
        folder = self._folder
        self._shell, port = socket.socketpair()
        self._shell.settimeout(TIME_LIMIT)
        self._replies = self._shell.makefile()
        command = ["qemu-system-x86_64", "-accel", "tcg", "-m", "1500M", "-nodefaults", "-display", "none", "-no-reboot"]
        command += ["-kernel", folder / "kernel", "-initrd", folder / "initrd", "-append", KERNEL_OPTIONS, "-serial", "stdio"]
        command += ["-drive", f"file={folder}/disk,format=raw,if=virtio", "-netdev", "hubport,id=lab,hubid=0"]
        for device in ("i6300esb", "virtio-rng", "virtio-serial", "virtio-net,netdev=lab,romfile="):
            command += ["-device", device]
        command += ["-chardev", f"socket,id=shell,fd={port.fileno()}", "-device", "virtserialport,chardev=shell,name=shell"]
        with port, (folder / "console").open("ab") as log:
            self._qemu = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=[port.fileno()])
        self._reply()
        self.run("modprobe", "--all", "virtio_net", "i6300esb")  # udev may not have got to them yet.
        self.run("sh", "-ec", f"hostname {self.name}; ip address add 10.0.0.1/24 dev eth0; ip link set eth0 up")

    def power_off(self):
        if self._qemu:
            self._qemu.kill()
            self._qemu.wait()
            self._qemu = None
            self._replies.close()
            self._shell.close()

    def run(self, *command, check=True, timeout=TIME_LIMIT):
        """``stdout`` has both streams."""
        self._shell.settimeout(timeout)
        self._shell.sendall(base64.b64encode(shlex.join(command).encode()) + b"\n")
        status, _, encoded = self._reply().partition(" ")
        output = base64.b64decode(encoded).decode(errors="replace")
        if check and status != "0":
            raise LabError(f"exit status {status} of {shlex.join(command)}\n{output}\n{self.log()}")
        return subprocess.CompletedProcess(command, int(status), output, "")

    def _reply(self):
        if line := self._replies.readline():
            return line
        raise LabError(f"{self.name} was reset\n{self.log()}")

    def log(self):
        return (self._folder / "console").read_text(errors="replace")[-6000:]
