"""A lab: a cluster of local nodes with a shared configuration, as a context manager that cleans up after itself."""

from __future__ import annotations

import os
import signal
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from types import TracebackType
from typing import Any, ClassVar, Final, Self

import yaml

from corosyncd.daemon.startup.start_steps import sweep_leftovers
from corosynclab.faults import ActiveFault, resume
from corosynclab.loopback import Loopback
from corosynclab.namespaces import Namespaces
from corosynclab.node import PACKAGES, Node
from corosynclab.processes import shared_files, shared_files_of
from corosynclab.waiting import LabError

ENCRYPTED_KNET: Final = {"transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha256"}


class Lab:
    """Several nodes on this machine: ``with Lab(3) as lab: lab.start(); lab[2].kill()``."""

    existing: ClassVar[list[Lab]] = []
    """All open labs, so that a failure report can include their logs."""

    def __init__(
        self,
        nodes: int = 3,
        *,
        name: str | None = None,
        namespaces: bool = False,
        links: int = 1,
        upstream: Collection[int] = (),
        packages: Path = PACKAGES,
        **sections: Mapping[str, Any] | list[Any],
    ) -> None:
        """Create ``nodes`` nodes, numbered from 1. No daemon runs until ``start`` is called. Raises LabError.

        ``name`` is the prefix of the nodes' instance names, and is unique by default. With ``namespaces``, each node gets its own
        network namespace instead of a loopback address. Namespaces are required for multiple knet ``links``, and for the nodes
        listed in ``upstream``, which run the distribution's corosync. ``packages`` is the directory of another corosyncd version
        for the nodes to run.

        ``sections`` are merged one level deep into the lab's configuration, as in ``totem={"token": 1000}``. Unless they set
        ``totem.transport``, the nodes use encrypted knet. Timers and failure handling keep the daemon's defaults.
        """
        self.sections = sections
        self.packages = packages
        self._partition = object()
        self._earlier_files = {file.name for file in shared_files()}
        numbers = range(1, nodes + 1)
        if links > 1 and not namespaces:
            raise LabError("nodes on loopback have one link; pass namespaces=True for several")
        with ExitStack() as stack:
            self.folder = Path(stack.enter_context(TemporaryDirectory(prefix="corosynclab-", ignore_cleanup_errors=True)))
            self.name = name or self.folder.name
            network = Namespaces(numbers, self.folder, links) if namespaces else Loopback(self.name, numbers)
            self.network: Loopback | Namespaces = stack.enter_context(closing(network))
            self.nodes: dict[int, Node] = {}
            for number in numbers:
                self.nodes[number] = Node(self, number, upstream=number in upstream)
                stack.callback(self.nodes[number].discard)
            self._resources = stack.pop_all()
        self.nodelist = [
            {f"ring{link}_addr": address for link, address in enumerate(self.network.addresses(node.number))}
            | {"name": f"node{node.number}", "nodeid": node.number}
            for node in self
        ]
        """The node list in every node's configuration. After changing it, call ``configure`` to rewrite the files."""
        self.write_key(os.urandom(256))
        for node in self:
            self.configure(node)
        Lab.existing.append(self)

    def __enter__(self) -> Self:
        """Return the lab."""
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Close the lab. Raises LabError if a daemon did not stop cleanly, logged an exception or leaked shared memory."""
        complaints = self.close()
        if complaints and error is None:
            raise LabError("\n".join(complaints))

    def __getitem__(self, number: int) -> Node:
        """Return the node with this number."""
        return self.nodes[number]

    def __iter__(self) -> Iterator[Node]:
        """Iterate over the nodes in numerical order."""
        return iter(self.nodes.values())

    # Configuration files

    def configuration(self, node: Node, **changes: Mapping[str, Any] | list[Any]) -> dict[str, Any]:
        """Return a node's configuration, with ``changes`` merged in one level deep."""
        usual = {
            "totem": {"version": 2, "cluster_name": "lab"},
            "nodelist": {"node": self.nodelist},
            "quorum": {"provider": "corosync_votequorum"},
            "logging": {"to_stderr": "yes", "to_syslog": "no", "timestamp": "hires"},
        }
        if not node.upstream:
            usual["system"] = {"run_dir": str(node.run_dir), "state_dir": str(node.state), "log_dir": str(node.output.parent)}
        sections = merged(merged(merged(usual, self.network.sections(node.number, node.key_file)), self.sections), changes)
        if "transport" not in sections["totem"]:
            sections["totem"] |= ENCRYPTED_KNET | sections["totem"]
        return sections

    def configure(self, node: Node, **changes: Mapping[str, Any] | list[Any]) -> None:
        """Write a node's configuration, with ``changes`` merged in one level deep. It applies at the next start or reload."""
        configuration = self.configuration(node, **changes)
        text = corosync_conf(configuration) if node.upstream else yaml.safe_dump(configuration, sort_keys=False)
        node.file.write_text(text)

    def write_key(self, content: bytes) -> None:
        """Write a new knet encryption key for all nodes. It applies at their next start or reload."""
        for node in self:
            node.key_file.unlink(missing_ok=True)
            node.key_file.touch(0o400)
            node.key_file.chmod(0o600)
            node.key_file.write_bytes(content)

    # Cluster operations

    def start(self, *numbers: int) -> None:
        """Start the given nodes (default: all stopped ones), and wait until the running nodes form one ring. Raises LabError."""
        starting = [self[number] for number in numbers] or [node for node in self if node.process is None]
        for node in starting:
            node.start()
        for node in starting:
            if not node.upstream:
                node.wait_ready()
        self.wait_ring([node.number for node in self if node.process is not None])

    def wait_ring(self, members: Collection[int]) -> None:
        """Wait until each of these nodes reports exactly this membership. Raises LabError."""
        for number in members:
            self[number].wait_members(members)

    # Faults between nodes

    def partition(self, *groups: Collection[int]) -> ActiveFault:
        """Partition the network into ``groups``, replacing any earlier partition. Unlisted nodes belong to the first group."""
        unnamed = set(self.nodes).difference(*groups)
        self.network.partition([unnamed.union(*groups[:1]), *groups[1:]])
        current = self._partition = object()
        return ActiveFault(lambda: self.heal() if self._partition is current else None)

    def cut(self, *numbers: int) -> ActiveFault:
        """Isolate each of these nodes. The remaining nodes can all reach each other."""
        return self.partition([], *([number] for number in numbers))

    def heal(self) -> None:
        """End the partition."""
        self.partition()

    def separate(self, one: Collection[int], other: Collection[int], rule: str = "drop") -> ActiveFault:
        """Apply an nftables rule to the traffic between two groups. Both still reach all other nodes. Needs namespaces."""
        sides = [(self[number], far) for near, far in ((one, other), (other, one)) for number in near]
        return ActiveFault.of(*(node.faults.rule_for(*far, rule=rule) for node, far in sides))

    def degrade(self, number: int, permille: float) -> ActiveFault:
        """Lose ``permille`` of every 1000 ring datagrams to and from a node. Needs namespaces.

        The receivers drop its datagrams, because a local drop would make ``sendmsg`` fail.
        """
        outbound = (node.faults.drop(permille, source=number) for node in self if node.number != number)
        return ActiveFault.of(self[number].faults.drop(permille), *outbound)

    def disable_offload(self) -> None:
        """Make filters see single packets. Otherwise a whole GSO batch counts as one large packet. Needs namespaces."""
        if not isinstance(self.network, Namespaces):
            raise LabError("nodes on loopback share the host's interface; pass namespaces=True")
        for node in self:
            node.run("ip", "link", "set", "eth0", "gso_max_segs", "1")

    # Logs and cleanup

    def logs(self) -> str:
        """Return the last lines of every node's log, and of its programs' output."""
        return "\n".join(text for node in self for text in (node.log(), *node.program_logs()))

    def own_files(self, names: Iterable[str]) -> list[str]:
        """Return the given names in /dev/shm, except those that predate the lab. Their pids may have been reused since."""
        return [name for name in names if name not in self._earlier_files]

    def close(self) -> list[str]:
        """Stop the running nodes cleanly and remove the lab's resources. Return a description of each problem found."""
        with self._resources:
            Lab.existing.remove(self)
            complaints = list(self._stop())
            for node in self:
                node.discard()
                if not node.upstream and node.logged("Traceback"):
                    complaints.append(f"an exception in the log of node {node.number}\n{node.log(300)}")
            sweep_leftovers()  # Remove the files of killed nodes, as the next daemon start would.
            if left := self.own_files(shared_files_of(set().union(*(node.pids for node in self)))):
                complaints.append(f"left in /dev/shm: {left}")
        return complaints

    def _stop(self) -> Iterator[str]:
        """Shut down the corosyncd daemons, and yield a description of each failure."""
        stopping = [node for node in self if node.process is not None and not node.upstream]
        try:
            for node in self:
                node.end_programs()
            for node in stopping:
                resume(*node.processes())  # A pause may still be in force.
                node.signal(signal.SIGTERM)
            for node in stopping:
                status = node.wait_end()
                # SIGTERM kills a daemon that has not installed its handler yet. That is harmless so early in startup.
                if status != 0 and (status != -signal.SIGTERM or node.has_synchronised()):
                    yield f"node {node.number} exited with status {status}\n{node.log()}"
        except LabError as error:
            yield str(error)


def corosync_conf(sections: Mapping[str, Any], indent: str = "") -> str:
    """Format a configuration in corosync.conf(5) syntax. A list becomes a repeated section."""
    text = ""
    for name, value in sections.items():
        for each in value if isinstance(value, list) else [value]:
            inner = f"{{\n{corosync_conf(each, indent + '  ')}{indent}}}" if isinstance(each, Mapping) else None
            text += f"{indent}{name} {inner}\n" if inner else f"{indent}{name}: {each}\n"
    return text


def merged(sections: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Merge ``changes`` into ``sections``, one level deep. Lists are replaced rather than merged."""
    return {**sections} | {
        name: {**sections.get(name, {}), **change} if isinstance(change, Mapping) else change for name, change in changes.items()
    }
