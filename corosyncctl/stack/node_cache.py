"""Removes a node from the cache of Pacemaker's controllers, in the versions whose ``crm_node --remove`` rarely does.

Before 2.1.7, crm_node sends the request and disconnects without waiting for a reply, and libqb discards the unread requests of
a closed connection. A controller that still has the node later writes it back into the CIB. No other tool sends this request,
so it is sent here through the same public library, on a connection that stays open.
"""

from __future__ import annotations

import ctypes
import re
from typing import Final

from corosyncctl.cluster.programs import output_of, reply_of
from corosyncctl.tool import Failed, polling

PURGE_SECONDS: Final = 10.0
_POLL_SECONDS: Final = 0.1
_AFFECTED: Final = re.compile(r"Pacemaker 2\.(0\.5|1\.[0-6])\b")
"""Earlier versions lack the library's interface, so repeating crm_node is the only remedy there."""
_LIBRARY: Final = "libcrmcommon.so.34"
_PCMK_IPC_CONTROLD: Final = 2
_PCMK_IPC_DISPATCH_SYNC: Final = 2


def purge(node: int) -> None:
    """Ask all controllers to forget a node, and wait until the local one has. Other versions need nothing. Raises Failed."""
    if not _AFFECTED.match(reply_of(["crm_node", "--version"], PURGE_SECONDS)):
        return
    try:
        library = ctypes.CDLL(_LIBRARY)
    except OSError:  # Pacemaker is installed outside the linker's path. A repeated crm_node may still succeed.
        return
    library.pcmk_rc_str.restype = ctypes.c_char_p
    connection = ctypes.c_void_p()
    try:
        if error := (
            library.pcmk_new_ipc_api(ctypes.byref(connection), _PCMK_IPC_CONTROLD)
            or library.pcmk_connect_ipc(connection, _PCMK_IPC_DISPATCH_SYNC)
            or library.pcmk_ipc_purge_node(connection, None, ctypes.c_uint32(node))
        ):
            raise Failed(f"cannot reach Pacemaker's controller: {library.pcmk_rc_str(error).decode(errors='replace')}")
        if all(_may_be_cached(node) for _ in polling(PURGE_SECONDS, _POLL_SECONDS)):
            raise Failed(f"Pacemaker's controller still has node {node} after {PURGE_SECONDS:g} s; see crm_node --list")
    finally:
        library.pcmk_free_ipc_api(connection)


def _may_be_cached(node: int) -> bool:
    listing = output_of(["crm_node", "--list"], PURGE_SECONDS)
    return not listing or re.search(rf"^{node} ", listing, re.MULTILINE) is not None
