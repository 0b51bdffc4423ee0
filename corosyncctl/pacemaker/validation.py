"""Has an OCF agent validate a resource on this host, without letting it change anything.

Many agents create directories or log files while they validate. So they run with all file systems read-only, and cannot mount,
configure the network, signal a process or reach Pacemaker.

Only the result "not installed" counts. The others also occur on a healthy passive host: an address is not up yet, or a volume
group is not visible. Even that result can be due to an address or to storage, so the message must name a missing file, program
or user.
"""

from __future__ import annotations

import os
import re
import sys
from typing import Final
from xml.etree.ElementTree import Element

from corosyncctl.cluster.credentials import cut
from corosyncctl.cluster.programs import run
from corosyncctl.pacemaker.forecast import copy_of
from corosyncctl.pacemaker.software import Checked, Host

VALIDATE_SECONDS: Final = 20
_NOT_INSTALLED: Final = 5
_ABSENT: Final = re.compile(r"find command|(binary|program) not found|[Uu]ser \S+ does(n't| not) exist")
_READ_ONLY: Final = """
import ctypes, os, shutil, struct, sys, tempfile

MOUNT_SETATTR, AT_FDCWD, AT_RECURSIVE, READ_ONLY = 442, -100, 0x8000, struct.pack("4Q", 1, 0, 0, 0)
libc = ctypes.CDLL(None)
if libc.syscall(MOUNT_SETATTR, AT_FDCWD, b"/", AT_RECURSIVE, READ_ONLY, ctypes.c_size_t(len(READ_ONLY))):
    sys.exit("this kernel cannot make the file systems read-only")
for hidden in filter(os.path.isdir, (b"/dev/shm", b"/run/dbus")):
    if libc.mount(b"tmpfs", hidden, b"tmpfs", ctypes.c_ulong(0), None):
        sys.exit("a temporary file system cannot be mounted")
copy = shutil.copy(os.environ["CIB_file"], tempfile.mkdtemp(dir="/dev/shm"))
os.execvpe(sys.argv[1], sys.argv[1:], os.environ | {"CIB_file": copy, "TMPDIR": "/dev/shm", "OCF_CHECK_LEVEL": "10"})
"""
"""A program that prepares a new mount namespace, and runs its arguments there. Pacemaker's tools need a writable CIB."""
_CONFINED: Final = (
    *("unshare", "--mount", "--pid", "--kill-child", sys.executable, "-IS", "-c", _READ_ONLY),
    *("setpriv", "--bounding-set=-sys_admin,-sys_module,-sys_boot,-net_admin"),
)


def validate(host: Host, resource: str) -> Checked:
    """Return what a resource's agent says of this host. Raises Failed."""
    if os.geteuid():
        return Checked(doubt="only root can run its agent")
    if device := missing_device(host, resource):
        return Checked(f"its device {device} is missing")
    with copy_of(host.state.cib_without_history) as file:
        command = ("env", f"CIB_file={file}", *_CONFINED, "crm_resource", "--validate", f"--resource={resource}")
        status, output = run(*command, seconds=VALIDATE_SECONDS)
    if status == -1:
        return Checked(doubt=f"its agent did not finish within {VALIDATE_SECONDS} s")
    return interpret(host, status, output)


def missing_device(host: Host, resource: str) -> str:
    """Return a file system's device if it is missing and no other resource can provide it, or else "".

    The agent accepts any device, since it may be a volume that is activated first.
    """
    device = host.state.parameters(resource).get("device", "")
    if not host.agents[resource].endswith(":Filesystem") or not device.startswith("/dev/") or os.path.exists(device):
        return ""
    may_vary = host.state.primitives[resource].find("instance_attributes/rule") is not None
    return "" if may_vary or _may_follow_another(host.state.cib, resource) else device


def _may_follow_another(cib: Element, resource: str) -> bool:
    """Return whether a group or a constraint may make a resource depend on another."""
    names = {resource}
    for kind in ("group", "clone", "master", "bundle", "tag"):  # Each can contain the earlier ones.
        for parent in cib.iter(kind):
            members = [it.get("id") for it in parent if it.tag in ("primitive", "group", "obj_ref")]
            if kind == "group" and resource in members[1:]:
                return True
            if names.intersection(members):
                names.add(parent.get("id", ""))
    dependents = {"rsc_order": "then", "rsc_colocation": "rsc", "resource_ref": "id"}
    return any(it.get(attribute) in names for tag, attribute in dependents.items() for it in cib.iter(tag))


def interpret(host: Host, status: int, output: str) -> Checked:
    """Return the meaning of crm_resource's exit status and output."""
    if not status:
        return Checked()
    complaints = re.findall(r"(?:ocf-exit-reason:|ERROR: )(.+)", output) or output.strip().splitlines()[-1:] or ["no reason"]
    text = cut(complaints[0].rstrip(". "))[:200]
    if "Read-only file system" in output or "Operation not permitted" in output:
        return Checked(doubt="its agent cannot validate without changing this host")
    paths = [path.rstrip(".:") for path in re.findall(r"(?<![\w/])/[^\s'\"\])!,]+", complaints[0])]
    is_absent = any(not os.path.exists(path) for path in paths) or _ABSENT.search(text)
    if status == _NOT_INSTALLED and is_absent and not any(map(host.is_on_storage, paths)):
        return Checked(f"its agent reports: {text}")
    return Checked(doubt=f"its agent rejects this host, which may be normal while it is passive ({text})")
