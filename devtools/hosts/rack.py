"""The guests' power and cables: a process in its own network and PID namespaces, so that nothing outlives it.

Host N has the addresses 10.0.0.N and 10.0.1.N for the cluster, and 10.0.2.N for requests to and from the rack. /dev/ubdb to
/dev/ubdd are shared disks, and /lab is the rack's folder. A host that resets stays off, and keeps its disk.
Its BMC, once started, is at 10.0.2.(100 + N).

A request is a line with a JSON array: a method of Rack, and its arguments.
"""

import contextlib
import json
import os
import signal
import socket
import socketserver
import subprocess
import sys
import threading
import time
from pathlib import Path

from corosynclab import LabError
from corosynclab.waiting import execute

UML_ROOT = Path(os.environ.get("UML_ROOT") or "/")
"""Where the package user-mode-linux is installed or unpacked.

Linux 7.2 is about twice as fast as Debian 12's 6.1, which also panics with "ptrace set fp regs failed" on a Xeon with AMX.
"""
KERNEL = UML_ROOT / "usr/bin/linux.uml"
HOSTS = {"node1": 1, "node2": 2, "node3": 3, "arbiter": 9}
CLUSTER_NETWORKS, NETWORKS = (0, 1), (0, 1, 2)
PORT = 700
CONNECT_SECONDS = 30
NICE = -12
SHARED_DISKS = ("shared", "second", "sbd")
SHARED_BYTES = 256 << 20
KERNEL_OPTIONS = (
    *("mem=1G", "root=/dev/ubda", "rw", "quiet", "con=null", "ssl=null", "con0=null,fd:1", "cryptomgr.notests"),
    *("systemd.journald.forward_to_console=1", "systemd.show_status=0", "audit=0"),
    "seccomp=auto",  # Newer kernels can intercept system calls without ptrace, which is faster.
    "lsm=capability",  # This kernel would otherwise enable SELinux, without a policy.
    "initcall_blacklist=harddog_miscdev_init",  # Leaves /dev/watchdog to softdog.
    "cgroup_disable=cpu",  # Unlike Debian's usual kernel, this one has RT_GROUP_SCHED, which denies services real-time priority.
)


class Rack:
    def __init__(self, folder, disk):
        self._folder = folder
        self._disk = f"/proc/{os.getpid()}/fd/{os.open(disk, os.O_RDONLY)}"  # Another run may replace the cached file.
        self._powered = {}
        """The kernel of each host that is on, and the thread that waits for its exit."""
        self._bmcs = {}
        for name in SHARED_DISKS:
            with (folder / name).open("wb") as shared:
                shared.truncate(SHARED_BYTES)
        commands = []
        for network in NETWORKS:
            commands.append(f"link add switch{network} address 02:00:00:00:0{network}:fe up type bridge")
            for host in HOSTS:
                commands += [f"tuntap add {host}-{network} mode tap", f"link set {host}-{network} up master switch{network}"]
        execute("ip", "-batch", "-", stdin="\n".join([*commands, "address add 10.0.2.254/24 dev switch2\n"]))

    def record(self, host, kind, subject=""):
        self._append("history", f"{time.time():.2f} {host} {kind} {subject}")

    def _append(self, name, line):
        with (self._folder / name).open("a") as file:
            file.write(f"{line}\n")

    def is_on(self, host):
        return host in self._powered

    def on(self, host):
        if self.is_on(host):
            return
        folder, number = self._folder, HOSTS[host]
        options = [f"ubd0={folder}/{host}.disk,{self._disk}", f"hostfs={folder}", f"uml_dir={folder}"]
        options += [f"ubd{n}cd={folder}/{name}" for n, name in enumerate(SHARED_DISKS, 1)]
        options += [f"vec{n}:transport=tap,gro=1,ifname={host}-{n},mac=02:00:00:00:0{n}:0{number}" for n in NETWORKS]
        self.record(host, "on")
        # The kernel reboots by executing its argv[0]. Since that does not exist, a reset turns the host off.
        kernel = subprocess.Popen(
            [f"/guest/{host}", *KERNEL_OPTIONS, *options, f"systemd.hostname={host}"],
            executable=KERNEL,
            start_new_session=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
        )
        _schedule(kernel.pid, number)
        reaper = threading.Thread(target=self._reap, args=(host, kernel), daemon=True)
        self._powered[host] = kernel, reaper
        reaper.start()
        threading.Thread(target=self._copy_console, args=(host, kernel), daemon=True).start()

    def _copy_console(self, host, kernel):
        for line in filter(str.strip, kernel.stdout):
            self._append("consoles", f"{time.time():.2f} {host} {line.rstrip()}")

    def _reap(self, host, kernel):
        kernel.wait()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(kernel.pid, signal.SIGKILL)
        self.record(host, "off")
        del self._powered[host]

    def off(self, host):
        if powered := self._powered.get(host):
            kernel, reaper = powered
            kernel.kill()
            reaper.join()

    def start_bmc(self, host, user, password):
        address = f"10.0.2.{100 + HOSTS[host]}"
        execute("ip", "-batch", "-", stdin=f"link set lo up\naddress replace {address}/24 dev switch2\n")
        command = [
            "/usr/bin/python3",
            "-P",
            Path(__file__).with_name("bmc.py"),
            self._folder / "rack",
            host,
            address,
            user,
            password,
        ]
        self._bmcs[host] = bmc = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        with bmc.stdout:
            if bmc.stdout.readline() != b"ready\n":
                raise LabError("the BMC did not start; it needs python3-pyghmi")

    def stop_bmc(self, host):
        bmc = self._bmcs.pop(host)
        bmc.kill()
        bmc.wait()

    def cut(self, host):
        """Drop the host's cluster traffic at the switches. Its carrier stays up."""
        self.record(host, "isolated")
        for network in CLUSTER_NETWORKS:
            execute("ip", "link", "set", f"{host}-{network}", "nomaster")

    def lose(self, host, percent):
        """Drop a random share of the host's cluster traffic at the switches, in each direction and of every protocol."""
        self.record(host, "lossy")
        ports = ", ".join(f'"{host}-{network}"' for network in CLUSTER_NETWORKS)
        rules = "".join(f"{side} {{ {ports} }} numgen random mod 100 < {percent} drop; " for side in ("iifname", "oifname"))
        execute("nft", f"table bridge {host} {{ chain loss {{ type filter hook forward priority 0; {rules}}}; }}")

    def mend(self, host):
        """Undo ``cut`` and ``lose``."""
        execute("nft", f"add table bridge {host}; delete table bridge {host}")
        for network in CLUSTER_NETWORKS:
            execute("ip", "link", "set", f"{host}-{network}", "master", f"switch{network}")

    def run(self, host, script, seconds):
        """Return the exit status and output of a bash script, or None and the reason why it has not finished."""
        reply, deadline = b"", time.monotonic() + seconds
        try:
            with socket.create_connection((f"10.0.2.{HOSTS[host]}", PORT), CONNECT_SECONDS) as connection:
                connection.sendall(json.dumps(script).encode() + b"\n")
                connection.settimeout(0.5)
                while self.is_on(host) and time.monotonic() < deadline:
                    with contextlib.suppress(TimeoutError):
                        if not (part := connection.recv(65536)):
                            return json.loads(reply)
                        reply += part
        except OSError as error:
            return None, f"{host}: {error}"
        return None, f"no reply from {host} in {seconds} s" if self.is_on(host) else f"{host} is off"


def _schedule(pid, number):
    """Keep a guest on one CPU, where its system calls are much faster, and ahead of other work, since its timers are real."""
    cpus = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(pid, [cpus[number % len(cpus)]])
    os.setpriority(os.PRIO_PGRP, pid, NICE)
    if (session := Path(f"/proc/{pid}/autogroup")).exists():
        session.write_text(str(NICE))


def serve(folder, disk):
    """Serve the tests and the guests until standard input is closed."""
    rack = Rack(folder, disk)

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            method, *arguments = json.loads(self.rfile.readline())
            self.wfile.write(json.dumps(getattr(rack, method)(*arguments)).encode() + b"\n")

    for server in (
        socketserver.ThreadingTCPServer(("10.0.2.254", PORT), Handler),
        socketserver.ThreadingUnixStreamServer(str(folder / "rack"), Handler),
    ):
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
    print("ready", flush=True)
    sys.stdin.read()


def request(folder, method, *arguments):
    """Call a method of the rack that runs in a folder."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(folder / "rack"))
        connection.sendall(json.dumps([method, *arguments]).encode() + b"\n")
        with connection.makefile() as replies:
            if reply := replies.readline():
                return json.loads(reply)
    raise LabError(f"the rack in {folder} did not reply to {method}")


@contextlib.contextmanager
def running(folder, disk):
    """Run a rack in an empty folder, whose hosts boot from an image. Afterwards their disks are deleted, and the logs remain."""
    command = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, "-m", __name__, folder, disk]
    try:
        with subprocess.Popen(
            command, cwd=Path(__file__).parents[2], stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
        ) as rack:
            if rack.stdout.readline() != b"ready\n":
                raise LabError("the rack did not start")
            yield
    finally:
        for path in (*folder.glob("*.disk"), *(folder / name for name in SHARED_DISKS)):
            path.unlink(missing_ok=True)


if __name__ == "__main__":
    serve(*map(Path, sys.argv[1:]))
