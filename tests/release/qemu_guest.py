"""Emulated Debian 13 machines with systemd and a hardware watchdog, on a network that exists only in this process."""

import base64
import contextlib
import select
import socket
import subprocess
import threading

from corosynclab import LabError
from devtools.hosts.container import Machine
from tests.release.cache import CHECKOUT, debian, shell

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


def build_image(folder, packages, script):
    """Put a disk, a kernel and an initrd into the folder. ``script`` runs in the system, in a copy of the checkout."""
    with Machine(debian("qemu-guest", "trixie", (*SYSTEM, *packages))) as machine:
        machine.prepare(PREPARE + script, CHECKOUT)
        shell('mke2fs -q -t ext4 -d "$ROOT" disk 3G; cp "$ROOT"/boot/{kernel,initrd} .', cwd=folder, ROOT=machine.root)


class Switch:
    """Forwards the guests' Ethernet frames between Unix sockets."""

    def __init__(self, folder, numbers):
        self.isolated = set()
        self._folder, self._numbers = folder, numbers
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(folder / "switch"))
        self._thread = threading.Thread(target=self._forward)
        self._thread.start()

    def _forward(self):
        while (received := self._socket.recvfrom(65536))[0]:
            frame, source = received[0], int(received[1].rpartition("-")[2])
            is_broadcast = frame[0] & 1
            for number in self._numbers if is_broadcast else [frame[5]]:
                if number != source and self.isolated.isdisjoint((source, number)):
                    with contextlib.suppress(OSError):  # The guest is off, or its queue is full.
                        self._socket.sendto(frame, socket.MSG_DONTWAIT, str(self._folder / f"nic-{number}"))

    def close(self):
        self._socket.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._socket.close()


class Guest:
    """One boot of a machine. A reset ends it, and its disk starts from the image again."""

    def __init__(self, image, folder, number, ports):
        """``ports`` are sockets in ``self.ports``, and files in the guest's /dev/virtio-ports."""
        self.number, self.name = number, f"node{number}"
        self.console = folder / f"console-{number}"
        pairs = {name: socket.socketpair() for name in ("shell", *ports)}
        self.ports = {name: own for name, (own, _) in pairs.items()}
        (folder / f"nic-{number}").unlink(missing_ok=True)
        network = f"local.type=unix,local.path={folder}/nic-{number},remote.type=unix,remote.path={folder}/switch"
        command = ["qemu-system-x86_64", "-accel", "tcg", "-m", "1500M", "-nodefaults", "-display", "none", "-no-reboot"]
        command += ["-kernel", image / "kernel", "-initrd", image / "initrd", "-append", KERNEL_OPTIONS, "-serial", "stdio"]
        command += ["-drive", f"file={image}/disk,format=raw,if=virtio,snapshot=on", "-netdev", f"dgram,id=lab,{network}"]
        for device in (
            "i6300esb",
            "virtio-rng",
            "virtio-serial",
            f"virtio-net,netdev=lab,romfile=,mac=52:54:00:00:00:{number:02x}",
        ):
            command += ["-device", device]
        for name, (_, other) in pairs.items():
            command += [
                "-chardev",
                f"socket,id={name},fd={other.fileno()}",
                "-device",
                f"virtserialport,chardev={name},name={name}",
            ]
        with self.console.open("ab") as console, contextlib.ExitStack() as stack:
            descriptors = [stack.enter_context(other).fileno() for _, other in pairs.values()]
            self._qemu = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=console, pass_fds=descriptors)
        self.ports["shell"].settimeout(TIME_LIMIT)
        self._replies = self.ports["shell"].makefile()

    @property
    def is_on(self):
        """False from the moment of a reset: QEMU closes the ports as it exits."""
        if self._qemu.returncode is not None:
            return False
        poll = select.poll()
        poll.register(self.ports["shell"], select.POLLRDHUP)
        return not poll.poll(0)

    def wait_booted(self):
        self._reply()
        self.run("modprobe --all virtio_net i6300esb")  # udev may not have got to them yet.
        self.run(f"hostname {self.name}; ip address add 10.0.0.{self.number}/24 dev eth0; ip link set eth0 up")

    def run(self, script, check=True):
        """Run a bash script, and return its output. Raises LabError."""
        self.ports["shell"].sendall(base64.b64encode(script.encode()) + b"\n")
        status, _, encoded = self._reply().partition(" ")
        output = base64.b64decode(encoded).decode(errors="replace")
        if check and status != "0":
            raise LabError(f"exit status {status} on {self.name} of\n{script}\n{output}\n{self.log()}")
        return output

    def _reply(self):
        if line := self._replies.readline():
            return line
        raise LabError(f"{self.name} was reset\n{self.log()}")

    def log(self):
        return self.console.read_text(errors="replace")[-6000:]

    def close(self):
        self._qemu.kill()
        self._qemu.wait()
        self._replies.close()
        for port in self.ports.values():
            port.close()
