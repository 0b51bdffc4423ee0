"""``corosync-quorumtool``: shows quorum, votes and members, and changes votes.

Source: corosync-quorumtool(8), docs/protocol/tools.md §4.
"""

from __future__ import annotations

import os
import select
import socket
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple

from coroipc.errors import CorosyncError, Status
from corosyncctl.cluster.node_list import node_names, setting
from corosyncctl.compat.conventions import LARGEST_INT, LARGEST_U32, error_name, failure, parse_options, run, whole_number
from corosyncctl.tool import Failed
from corosyncd import UPSTREAM_RELEASE
from libcmap import Cmap
from libquorum import Provider, Quorum, QuorumNotification, Track
from libvotequorum import ExtraInfoNotification, Info, InfoFlag, Votequorum
from libvotequorum.messages import C_EXTRA_INFO_FUNCTION, C_LIBRARY

if TYPE_CHECKING:
    from libcfg import Cfg

USAGE: Final = """\
usage:
{} <options>

  -s             show quorum, votes and members (the default)
  -m             monitor: repeat -s after every change
  -l             members only
  -a             every name or address of each node
  -i             addresses instead of names
  -H             node ids in hexadecimal
  -p             always include the quorum device column, for scripts
  -o <a|n|i>     order of the nodes: the daemon's (default), by name, by node id
  -v <votes>     set the votes of this node (*)
  -n <nodeid>    with -v: the node to change
  -e <expected>  set the expected votes (*)
  -f             unregister the quorum device: quorum may be lost (*)
  -W <q|x|qx>    print a line for each change of quorum (q) or of extra information (x)
  -X <string>    set the extra information of this node's quorum device (*)
  -C             clear that information (*)
  -V             print the version
  -h             print this text

  (*) requires the votequorum provider
"""
NOT_QUORATE: Final = 2
VOTEQUORUM: Final = "corosync_votequorum"
DEVICE_SOCKET: Final = "/run/corosync-qdevice/corosync-qdevice.sock"
FLAGS: Final = {
    InfoFlag.TWO_NODE: "2Node",
    InfoFlag.QUORATE: "Quorate",
    InfoFlag.WAIT_FOR_ALL: "WaitForAll",
    InfoFlag.LAST_MAN_STANDING: "LastManStanding",
    InfoFlag.AUTO_TIE_BREAKER: "AutoTieBreaker",
    InfoFlag.ALLOW_DOWNSCALE: "AllowDownscale",
    InfoFlag.QDEVICE_REGISTERED: "Qdevice",
}


class Display(NamedTuple):
    """The output options."""

    every_address: bool
    numeric: bool
    hexadecimal: bool
    device_column: bool
    order: str
    """The sort order of the nodes: ``a`` (the daemon's), ``n`` (name) or ``i`` (node id)."""


class QuorumTool:
    """The actions of ``corosync-quorumtool``, with the connections that they need."""

    def __init__(self, display: Display, connections: ExitStack) -> None:
        """Connect to the services, and register the connections with ``connections`` for closing. Raises Failed."""
        self._display = display
        self._connections = connections
        try:
            service = "initialize CMAP"
            self._cmap = connections.enter_context(Cmap())
            service = "initialize QUORUM"
            self._quorum = connections.enter_context(Quorum())
            self.configured = self._quorum.provider != Provider.FREE
            self._provider = str(setting(self._cmap, "quorum.provider") or "") if self.configured else ""
            self.votes: Votequorum | None = None
            if self._provider == VOTEQUORUM:
                service = "initialise VOTEQUORUM"
                self.votes = connections.enter_context(Votequorum())
        except CorosyncError:
            raise Failed(f"Cannot {service} service") from None
        self.node_id = int(setting(self._cmap, "runtime.votequorum.this_node_id") or 0) if self.votes else 0
        self._names = {} if display.numeric else node_names(self._cmap)

    @cached_property
    def _cfg(self) -> Cfg:
        """The cfg connection.

        It is opened on demand, because it is needed only for addresses and takes a tenth of the run time.
        """
        from libcfg import Cfg

        try:
            return self._connections.enter_context(Cfg())
        except CorosyncError:
            raise Failed("Cannot initialise CFG service") from None

    def status(self) -> int:
        """Print the status once. Return 0 if this partition is quorate, and 2 otherwise."""
        if not self.configured:  # Reproduces upstream's misleading message.
            raise Failed(f"Unable to start votequorum status tracking: {error_name(Status.BAD_HANDLE)}")
        state = self._state(Track.CURRENT)
        self._show(state)
        return 0 if state.quorate else NOT_QUORATE

    def monitor(self) -> int:
        """Print the status now and after every change, until the daemon exits."""
        if not self.configured:
            print("\nQuorum is not configured - cannot monitor", flush=True)
            return self.status()
        state = self._state(Track.CHANGES)
        while True:
            self._show(state)
            print(flush=True)
            state = self._next_state()

    def watch(self, kinds: str) -> int:
        """Print the present quorum (``q``) or extra information (``x``), and every change, until the daemon exits."""
        if not self.configured:
            print("\nQuorum is not configured - cannot monitor")
            return 1
        services: dict[Quorum | Votequorum, str] = {self._quorum: "quorum"}
        if self.votes and "x" in kinds:
            services[self.votes] = "votequorum"
            with suppress(CorosyncError):  # corosyncd notifies only clients that are known to understand this.
                self.votes.get_qdevice_extra_info(self.node_id)
        for service, name in services.items():
            with failure(f"Unable to start {name} status tracking:"):
                service.trackstart(flags=Track.CHANGES)
        print("Watching for updates:", flush=True)
        while True:
            for service, name in services.items():
                with failure(f"Unable to dispatch {name} status:"):
                    for event in service.events(0):
                        if isinstance(event, QuorumNotification) and "q" in kinds:
                            print("Quorate" if event.quorate else "Not quorate", flush=True)
                        elif isinstance(event, ExtraInfoNotification) and "x" in kinds:
                            print(f"{event.nodeid:10} {_extra_text(event.data)}", flush=True)
            select.select(list(services), [], [])

    def members(self) -> int:
        """Print the members only."""
        self._show_members(self._state(Track.CURRENT).members)
        return 0

    def _state(self, flags: int) -> QuorumNotification:
        with failure("Unable to start quorum status tracking:"):
            self._quorum.trackstart(flags)
        return self._next_state()

    def _next_state(self) -> QuorumNotification:
        with failure("Unable to dispatch quorum status:"):
            return next(event for event in self._quorum.events() if isinstance(event, QuorumNotification))

    def _show(self, state: QuorumNotification) -> None:
        print("Quorum information\n------------------")
        print(f"Date:             {time.ctime()}")
        print(f"Quorum provider:  {self._provider}")
        print(f"Nodes:            {len(state.members)}")
        print(f"Node ID:          {f'0x{self.node_id:08x}' if self._display.hexadecimal else self.node_id}")
        print(f"Ring ID:          {f'{state.ring_nodeid:x}.' if self.votes else ''}{state.ring_sequence:x}")
        print(f"Quorate:          {'Yes' if state.quorate else 'No'}")
        if self.votes is None:
            return
        with failure("Unable to get node info:"):
            info = self.votes.getinfo(self.node_id)
        print("\nVotequorum information\n----------------------")
        print(f"Expected votes:   {info.expected_votes}")
        print(f"Highest expected: {info.highest_expected}")
        print(f"Total votes:      {info.total_votes}")
        print(f"Quorum:           {info.quorum} {' ' if info.flags & InfoFlag.QUORATE else 'Activity blocked'}")
        print(f"Flags:            {''.join(f'{word} ' for flag, word in FLAGS.items() if info.flags & flag)}")
        self._show_members(state.members)

    def _show_members(self, members: tuple[int, ...]) -> None:
        infos = {node: self._info(node) for node in members} if self.votes else {}
        registered = any(info.flags & InfoFlag.QDEVICE_REGISTERED for info in infos.values())
        device = registered or self._display.device_column
        names = {node: self._name(node) for node in members}
        nodes = sorted(members) if self._display.order == "i" else list(members)
        if self._display.order == "n":
            nodes.sort(key=lambda node: names[node])
        print("\nMembership information\n----------------------")
        columns = ["Nodeid", *(["Votes", *(["Qdevice"] if device else [])] if self.votes else [])]
        print("".join(f"{column:>10} " for column in columns) + "Name")
        for node in nodes:
            row = self._id(node)
            if self.votes:
                row += f"{infos[node].votes:10} " + (f"{_device_state(infos[node].flags):>10} " if device else "")
            row += names[node] + self._extra_info(node, infos.get(node, Info()))
            print(f"{row}{' (local)' if node == self.node_id else ''}")
        if registered:
            local = infos.get(self.node_id, Info())
            votes, name = infos[members[0]].qdevice_votes, infos[members[0]].qdevice_name
            casts = bool(local.flags & InfoFlag.QDEVICE_CAST_VOTE)
            print(f"{self._id(0)}{votes if casts else 0:10} {'':11}{name}{'' if casts else f' (votes {votes})'}")

    def _extra_info(self, node: int, info: Info) -> str:
        if self.votes and info.flags & InfoFlag.QDEVICE_REGISTERED and info.flags & InfoFlag.QDEVICE_HAS_EXTRA_INFO:
            with suppress(CorosyncError):
                return f" [{_extra_text(self.votes.get_qdevice_extra_info(node))}]"
        return ""

    def _id(self, node: int) -> str:
        return f"0x{node:08x} " if self._display.hexadecimal else f"{node:10} "

    def _info(self, node: int) -> Info:
        assert self.votes is not None
        try:
            return self.votes.getinfo(node)
        except CorosyncError:
            print(f"Unable to get node {node} info")
            return Info()

    def _name(self, node: int) -> str:
        """Return a node's configured name, or else the host name of its first address. With -a, add its other addresses."""
        name = self._names.get(node, "")
        if name and not self._display.every_address:
            return name
        try:
            addresses = self._cfg.node_addresses(node)
        except CorosyncError as error:
            print(f"Unable to get node address for nodeid {node}: {error_name(error)}", file=sys.stderr)
            return ""
        shown = addresses if self._display.every_address else addresses[:1]
        return ", ".join([name, *map(self._resolve, shown[1:])] if name else map(self._resolve, shown))

    def _resolve(self, address: str) -> str:
        try:
            return socket.getnameinfo((address, 0), socket.NI_NUMERICHOST if self._display.numeric else 0)[0]
        except OSError:
            return ""

    def set_votes(self, votes: int, node: int) -> int:
        """Change the votes of a node."""
        if self.votes is None:
            raise Failed("You cannot change node votes, corosync is not using votequorum")
        with failure(f"Unable to set votes {votes} for nodeid: {node}:"):
            self.votes.setvotes(votes, node)
        return 0

    def set_expected(self, votes: int) -> int:
        """Set the expected votes."""
        if self.votes is None:
            raise Failed("You cannot change expected votes, corosync is not using votequorum")
        with failure("Unable to set expected votes:"):
            self.votes.setexpected(votes)
        return 0

    def unregister_device(self) -> int:
        """Unregister the quorum device, if there is one."""
        if self.votes is None:
            raise Failed("You cannot unregister quorum device, corosync is not using votequorum")
        with failure("Unable to unregister quorum device:"):
            info = self.votes.getinfo(self.node_id)
            if info.flags & InfoFlag.QDEVICE_REGISTERED:
                self.votes.qdevice_unregister(info.qdevice_name)
        return 0

    def set_extra_info(self, data: bytes) -> int:
        """Set the extra information of this node's quorum device. Empty data clears it."""
        if self.votes is None:
            raise Failed("You cannot set quorum device extra info, corosync is not using votequorum")
        if os.path.exists(DEVICE_SOCKET) and _has_old_library():
            raise Failed("Failed to set extra info: corosync-qdevice would exit, because it uses Corosync 3.1's libvotequorum")
        with failure("Failed to set extra info"):
            self.votes.set_qdevice_extra_info(data)
        return 0


def _has_old_library() -> bool:
    """Return whether this host's C library fails on the notification that extra information causes."""
    import ctypes  # Slow to import.

    try:
        return not hasattr(ctypes.CDLL(C_LIBRARY), C_EXTRA_INFO_FUNCTION)
    except OSError:
        return False


def _extra_text(data: bytes) -> str:
    """Format extra information as text if it is a printable C string, and otherwise in hexadecimal."""
    if not data:
        return "<unset>"
    if data.endswith(b"\0") and data.isascii() and (text := data[:-1].decode()).isprintable():
        return text
    return f"{len(data)} bytes: {data.hex(' ').upper()} "


def _device_state(flags: int) -> str:
    if not flags & InfoFlag.QDEVICE_REGISTERED:
        return "NR"
    alive, casts, wins = InfoFlag.QDEVICE_ALIVE, InfoFlag.QDEVICE_CAST_VOTE, InfoFlag.QDEVICE_MASTER_WINS
    return f"{'A' if flags & alive else 'NA'},{'V' if flags & casts else 'NV'},{'MW' if flags & wins else 'NMW'}"


def main(arguments: list[str] | None = None) -> int:
    """Run the command. Return 0, 1 on error, or 2 if the status shows no quorum."""
    return run(_run, arguments)


def _run(arguments: Sequence[str]) -> int:
    try:
        options, _ = parse_options(arguments, "VHaslpmfe:v:hin:o:W:X:C")
    except Failed:
        print(USAGE.format(sys.argv[0]))
        raise
    action, number, node, order = "-s", 0, None, "a"
    watched, extra_info = "", b""
    for option, value in options:
        match option:
            case "-h":
                print(USAGE.format(sys.argv[0]))
                return 0
            case "-V":
                print(f"corosync-quorumtool version: {UPSTREAM_RELEASE}")
                return 0
            case "-e":
                number = _number(value, 1, LARGEST_INT, "New expected votes value was not valid, try a positive number")
            case "-v":
                number = _number(value, 0, LARGEST_INT, "New votes value was not valid, try a positive number or zero")
            case "-n":
                node = _number(value, 1, LARGEST_U32, "The nodeid was not valid, try a positive number")
            case "-o":
                if value not in ("a", "i", "n"):
                    raise Failed("Invalid ordering option. valid orders are a(address), i(node ID) or n(name)")
                order = value
            case "-W":
                watched += value
                if not {"q", "x"} & set(watched):
                    raise Failed("Invalid watch option. valid watch options are q(quorum) or x(qdevice extra info)")
            case "-X":
                extra_info = os.fsencode(value) + b"\0"
        if option in ("-s", "-m", "-l", "-f", "-e", "-v", "-W", "-X", "-C"):
            action = option  # If several actions are given, the last one applies.
    given = {option for option, _ in options}
    display = Display("-a" in given, "-i" in given, "-H" in given, "-p" in given, order)
    with ExitStack() as connections:
        tool = QuorumTool(display, connections)
        actions: dict[str, Callable[[], int]] = {
            "-s": tool.status,
            "-l": tool.members,
            "-m": tool.monitor,
            "-W": lambda: tool.watch(watched),
            "-v": lambda: tool.set_votes(number, tool.node_id if node is None else node),
            "-e": lambda: tool.set_expected(number),
            "-f": tool.unregister_device,
            "-X": lambda: tool.set_extra_info(extra_info),
            "-C": lambda: tool.set_extra_info(b""),
        }
        return actions[action]()


def _number(text: str, low: int, high: int, otherwise: str) -> int:
    number = whole_number(text, low, high)
    if number is None:
        raise Failed(otherwise)
    return number


if __name__ == "__main__":
    sys.exit(main())
