"""The heuristic that makes the quorum device vote for the better connected of two nodes, and its place in the configuration.

A node whose port loses packets or flaps usually still reaches the server. ffsplit then sees a tie, and prefers the lowest id,
sick or not. So each corosync-qdevice pings the server when the membership changes, and the server ranks that result above its
tie-breakers (qnetd-algo-ffsplit.c). The command sends 40 pings at once and up to nine more, and passes with the 40th reply. That
takes a healthy node one round trip. With a fifth of the pings lost, it fails after a second.

The burst needs a larger send buffer than ping's own, which holds about 12 packets. A packet occupies the buffer until the network
card has sent it, and ping discards the rest of its burst when the buffer is full (``pinger`` in iputils' ping_common.c).

The result only decides between two nodes that are both connected, so a lone survivor gets the vote even if it fails. But it also
outranks the preference for the node that has the vote, which has three consequences. The command must not be stricter. It must
work on both nodes, or one would lose every tie. And it runs only at membership changes (``mode: sync``), because a periodic run
could move the vote during a split.

A survivor therefore keeps a failed result until its peer has rejoined, and that peer reaches the server first when it boots. So a
second command fails on a node that has not been in a ring with the other since its daemon started. The server then keeps the vote
where it is. Both commands run again when the nodes merge.

Other clusters get no heuristic. With four nodes, ffsplit scores a half with the previous result of the node that reports last,
which is the one that fails. lms ranks the result above a partition's size (qnetd-algo-lms.c).

The command names the server by its address. With a name, a failover would wait for DNS, which may have failed with the node.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from corosyncctl.cluster.programs import PING_SEND_BUFFER
from corosyncctl.config_files.editor import Editor
from corosyncctl.config_files.edits import DEVICE, NODES

SECTION: Final = (*DEVICE, "heuristics")
KEY: Final = "exec_packet_loss"
MODE: Final = {"mode": "sync"}
PING: Final = "/bin/ping"
"""corosync-qdevice does not search the PATH. This path is valid with or without a merged /usr."""
BURST: Final = 40
_UNBUFFERED: Final = (PING, "-q", "-n", "-c", str(BURST), "-l", str(BURST), "-i", "0.1", "-w", "1")
"""The command in the files that version 1.3.0 wrote."""
COMMAND: Final = (*_UNBUFFERED, *PING_SEND_BUFFER)
"""The address follows."""
PEER_KEY: Final = "exec_peer_seen"
CMAPCTL: Final = "/usr/sbin/corosync-cmapctl"


def suits(file: Editor, algorithm: str) -> bool:
    """Return whether a cluster is to have the heuristic: it has two nodes, ffsplit, and no heuristics of its own."""
    return len(file.sections(NODES)) == 2 and algorithm == "ffsplit" and not _is_replaced(file)


def address_in(file: Editor) -> str:
    """Return the address that the heuristic pings. The result is empty if it is absent, or if the administrator has edited it."""
    return pinged_by(file.get(SECTION, KEY) or "")


def pinged_by(command: str) -> str:
    """Return the address that a command pings, or "" if ``device add`` did not write that command."""
    words = command.split()
    return words[-1] if tuple(words[:-1]) in (COMMAND, _UNBUFFERED) else ""


def _is_replaced(file: Editor) -> bool:
    """Return whether the administrator has configured other heuristics instead, or has turned them off."""
    return any(file.sections(SECTION)) and not address_in(file)


def put(file: Editor, address: str) -> None:
    """Make the heuristic ping ``address``, or remove it if that is empty. The administrator's own settings stay."""
    if _is_replaced(file) or not (address or address_in(file)):
        return
    if not address_in(file):
        _remove_section(file)  # It may exist, but be empty.
        file.append(SECTION, MODE)
    elif not file.get(SECTION, "mode"):  # corosync-qdevice's default is off.
        file.put(SECTION, "mode", MODE["mode"])
    ids = [node.get("nodeid", "") for node in file.sections(NODES)]
    for key, command in ((KEY, " ".join((*COMMAND, address))), (PEER_KEY, peer_command(ids))):
        file.put(SECTION, key, command if address else None)
    if [section for section in file.sections(SECTION) if section] == [MODE]:
        _remove_section(file)


def peer_command(ids: Sequence[str]) -> str | None:
    """Return a command that passes once each of these nodes has been a member, or None if one lacks its id."""
    if not ids or not all(each.isdecimal() for each in ids):
        return None
    return " ".join((CMAPCTL, "-g", *(f"runtime.members.{int(each)}.status" for each in ids)))  # A key outlives the membership.


def _remove_section(file: Editor) -> None:
    file.put(DEVICE, SECTION[-1], None)  # In YAML, an empty section looks like an empty value.
    for index in reversed(range(len(file.sections(SECTION)))):
        file.remove(SECTION, index)
