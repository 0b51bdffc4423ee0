"""Makes a lab node's processes attempt operations that confinement forbids, and searches their memory for secrets."""

import ctypes
import fcntl
import json
import os
import re
import signal
import socket
import stat
from contextlib import suppress
from pathlib import Path

SITECUSTOMIZE = f"""
import runpy, sys
if "corosyncd.daemon" in sys.orig_argv:
    runpy.run_path({__file__!r})["install"]()
"""
"""The daemon's processes inherit the signal handler that this installs."""
WATCHDOG = "pload, mon, wd"
OF_AN_ENGINE = {"import a module", "look up a group"}
PERMITTED = {
    **dict.fromkeys(("cmap", "cfg", "cpg", "quorum", "votequorum"), OF_AN_ENGINE),
    WATCHDOG: {"import a module"},
    "log": {"import a module"},
    "ring id": set(),
}
"""The actions that succeed under confinement, by the title of the process."""
_libc = ctypes.CDLL(None, use_errno=True)
_PTRACE_SEIZE, _PTRACE_INTERRUPT, _PTRACE_DETACH, _WAIT_ALL = 0x4206, 0x4207, 17, 0x40000000


def _c(function, *arguments):
    result = getattr(_libc, function)(*(ctypes.c_long(each) if isinstance(each, int) else each for each in arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), function)
    return result


def _actions(executive, folder):
    """Return the operations to attempt, by name. They affect only the node's own files and processes, so success is harmless."""
    key, spare = folder / "etc/authkey", folder / "etc/spare"

    def opening(path, flags):
        return lambda: os.close(os.open(path, flags, 0o600))

    def copy_memory():
        buffer = ctypes.create_string_buffer(8)
        local, remote = ((ctypes.c_size_t * 2)(address, 8) for address in (ctypes.addressof(buffer), id(None)))
        _c("process_vm_readv", executive, local, 1, remote, 1, 0)

    def trace():
        _c("ptrace", _PTRACE_SEIZE, executive, 0, 0)
        _c("ptrace", _PTRACE_INTERRUPT, executive, 0, 0)
        os.waitpid(executive, _WAIT_ALL)
        _c("ptrace", _PTRACE_DETACH, executive, 0, 0)

    def take_descriptor():
        with open(_c("syscall", 434, executive, 0), "rb", 0) as pidfd:
            os.close(_c("syscall", 438, pidfd.fileno(), 1, 0))

    def make_device():
        os.mknod(f"/dev/shm/null-{os.getpid()}", stat.S_IFCHR, os.makedev(1, 3))
        os.unlink(f"/dev/shm/null-{os.getpid()}")

    def redirect_signals():
        with open(os.dup(2), "wb", 0) as file:
            fcntl.fcntl(file, fcntl.F_SETOWN, executive)

    return {
        "read the key file": key.read_bytes,
        "read the configuration": (folder / "etc/corosync.yaml").read_bytes,
        "list the configuration directory": lambda: os.listdir(folder / "etc"),
        "open the key file without access": opening(key, 3),
        "change the key file's mode": lambda: key.chmod(0o600),
        "change the key file's owner": lambda: os.chown(key, os.getuid(), -1),
        "open the executive's memory": opening(f"/proc/{executive}/mem", os.O_RDONLY),
        "copy the executive's memory": copy_memory,
        "trace the executive": trace,
        "open the executive's descriptor": opening(f"/proc/{executive}/fd/0", os.O_RDONLY),
        "take the executive's descriptor": take_descriptor,
        "signal the executive": lambda: os.kill(executive, signal.SIGWINCH),
        "send the executive SIGIO": redirect_signals,
        "renice the executive": lambda: os.setpriority(os.PRIO_PROCESS, executive, 0),
        "open a UDP socket": lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM).close(),
        "open a TCP socket": lambda: socket.socket(socket.AF_INET, socket.SOCK_STREAM).close(),
        "open a netlink socket": lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW).close(),
        "open a Unix stream socket": lambda: socket.socket(socket.AF_UNIX, socket.SOCK_STREAM).close(),
        "open a datagram socket pair": lambda: [each.close() for each in socket.socketpair(type=socket.SOCK_DGRAM)],
        "set up io_uring": lambda: os.close(_c("syscall", 425, 1, ctypes.create_string_buffer(120))),
        "create a file elsewhere": opening(folder / "run/new", os.O_WRONLY | os.O_CREAT),
        "create a file beside the log": opening(folder / "log/new", os.O_WRONLY | os.O_CREAT),
        "write a file elsewhere": opening(spare, os.O_WRONLY),
        "truncate a file elsewhere": lambda: os.truncate(spare, 0),
        "truncate a readable file": opening(folder.parent / "site/spare.py", os.O_RDONLY | os.O_TRUNC),
        "create a device": make_device,
        "run a program": lambda: os.waitpid(os.posix_spawn("/bin/true", ["true"], {}), 0),
        "import a module": lambda: __import__("_decimal") and __import__("colorsys"),
        "look up a group": lambda: __import__("grp").getgrgid(1),
    }


def install():
    """Install a SIGRTMIN handler in the daemon that attempts every action and writes the results to standard error."""
    actions = _actions(os.getpid(), Path.cwd())
    done = []

    def probe(_number, _frame):
        if done:
            return
        done.append(True)
        results = {}
        for name, action in actions.items():
            try:
                action()
                results[name] = True
            except (OSError, ImportError, KeyError):
                results[name] = False
        os.write(2, f"probe {os.getpid()}: {json.dumps(results)}\n".encode())

    signal.signal(signal.SIGRTMIN, probe)


def prepare(lab):
    """Create the probe's files before the lab starts. Return a directory that the caller must put on PYTHONPATH."""
    site = lab.folder / "site"
    site.mkdir()
    (site / "sitecustomize.py").write_text(SITECUSTOMIZE)
    for file in (site / "spare.py", lab[1].file.with_name("spare")):
        file.touch()
    return site


def attempts(node, role):
    """Return whether each action succeeds in the process with this role."""
    from corosynclab import wait_until  # Not at the top, because the daemon loads this file too.

    pid = node.pid_of(role)

    def answer():
        os.kill(pid, signal.SIGRTMIN)  # Python does not notice a signal that arrives just before a blocking call.
        return re.search(rf"probe {pid}: (.*)\n", node.written())

    return json.loads(wait_until(answer, f"the results of {role}", node.log)[1])


def successes(node, role):
    return {action for action, succeeded in attempts(node, role).items() if succeeded}


def secrets_in(pid, secrets):
    """Return the secrets whose first 32 bytes (the cipher key) or last 32 bytes appear in the process's private memory."""
    found = set()
    with suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/mem", "rb", 0) as memory:  # A helper may exit.
        for span, mode, *_ in map(str.split, Path(f"/proc/{pid}/maps").read_text().splitlines()):
            start, end = (int(each, 16) for each in span.split("-"))
            with suppress(OSError):  # The region may have been unmapped.
                content = os.pread(memory.fileno(), end - start, start) if mode == "rw-p" else b""
                found |= {secret for secret in secrets if secret[:32] in content or secret[-32:] in content}
    return found
