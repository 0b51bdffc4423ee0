"""Asks this node's fencer about its devices. No question changes a host's power."""

from __future__ import annotations

import sys
from typing import Final

from corosyncctl.cluster.programs import run
from corosyncctl.pacemaker.tools import xml_of
from corosyncctl.tool import Failed

LONGEST_TEST_SECONDS: Final = 240
"""An agent gets the time of a real fence, up to this limit."""
_GRACE_SECONDS: Final = 5
_DEVICE_FAILED: Final = 10
_STATUS: Final = f"""
import sys
from ctypes import CDLL, CFUNCTYPE, POINTER, Structure, c_char_p, c_int, c_void_p

CONNECT, STATUS, SYNCHRONOUS = 1, 11, 0x1000
for version, integers in ((56, 2), (26, 3)):
    try:
        library = CDLL(f"libstonithd.so.{{version}}")
        break
    except OSError:
        continue

class Client(Structure):
    _fields_ = [("counters", c_int * integers), ("private", c_void_p), ("commands", POINTER(c_void_p))]

library.stonith_api_new.restype = c_void_p
client = library.stonith_api_new()
commands = Client.from_address(client).commands
if CFUNCTYPE(c_int, c_void_p, c_char_p, c_void_p)(commands[CONNECT])(client, b"corosyncctl", None):
    sys.exit(1)
status = CFUNCTYPE(c_int, c_void_p, c_int, c_char_p, c_char_p, c_int)(commands[STATUS])
device, target, seconds = sys.argv[1:]
sys.exit({_DEVICE_FAILED} if status(client, SYNCHRONOUS, device.encode(), target.encode(), int(seconds)) else 0)
"""
"""A program that calls ``status`` of ``stonith_api_operations_t`` (crm/stonith-ng.h), for which no tool has an option.

The library's version, 26 in Pacemaker 2 and 56 in Pacemaker 3, fixes the layout. It runs apart, because the call can hang.
"""


def devices_for(target: str, seconds: float) -> list[str]:
    """Return the local devices that can fence a node, or all of them for "". Raises Failed.

    For a device without a list of hosts, the fencer asks the agent.
    """
    option = f"--list={target}" if target else "--list-registered"
    reply = xml_of("stonith_admin", option, "--output-as=xml", seconds=seconds)
    if reply is None:
        raise Failed("the fencer did not list its devices")
    return [item.text or "" for item in reply.iter("item")]


def test(device: str, agent: str, target: str, seconds: int, *, is_started: bool) -> bool | None:
    """Return whether a device responds to this node, and sees the target powered on; None if that cannot be tested.

    ``stonith_admin --query`` is only the second choice. It monitors a device only where that is started, and otherwise accepts
    the action ``list``, which succeeds with an agent such as fence_ipmilan without contacting the device.
    """
    metadata = xml_of("stonith_admin", "--metadata", f"--agent={agent}")
    actions = set() if metadata is None else {action.get("name") for action in metadata.iter("action")}
    if "status" in actions:
        status, _ = run(sys.executable, "-IS", "-c", _STATUS, device, target, str(seconds), seconds=seconds + _GRACE_SECONDS)
        return {0: True, _DEVICE_FAILED: False}.get(status)
    if "monitor" in actions and "list" not in actions and not is_started:
        return None
    status, _ = run("stonith_admin", f"--query={device}", f"--timeout={seconds}", seconds=2 * seconds + _GRACE_SECONDS)
    return None if status == -1 else status == 0
