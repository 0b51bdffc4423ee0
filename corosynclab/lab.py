"""A lab: nodes that form one cluster, with one configuration, as a context manager that leaves nothing behind."""

from __future__ import annotations

import os
import signal
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, closing
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from types import TracebackType
from typing import Any, ClassVar, Final, Self

import yaml

from corosyncd.daemon.startup.start_steps import sweep_leftovers
from corosynclab.loopback import Loopback
from corosynclab.namespaces import Namespaces
from corosynclab.node import PACKAGES, Node
from corosynclab.processes import shared_files_of
from corosynclab.waiting import LabError

ENCRYPTED_KNET: Final = {"transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha256"}


class Lab:
    """Several nodes on this machine: ``with Lab(3) as lab: lab.start(); lab[2].kill()``."""

    existing: ClassVar[list[Lab]] = []
    """Whoever reports a failure can show the logs of these."""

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
        """Make so many nodes, numbered from 1; no daemon runs before ``start``. Raises LabError.

        ``name`` begins the nodes' instance names (default: one that no other lab has). ``namespaces``: each node has a network
        of its own, instead of a loopback address; the ``upstream`` ones, which need that, run the distribution's corosync, and
        several ``links`` (for the transport knet) need it too.
        ``packages``: the folder of another corosyncd than this one, which the nodes shall run.
        ``sections`` of the configuration are merged into the lab's own, a level deep: ``totem={"token": 1000}``.
        Unless they set ``totem.quarantine_hold``, a node rejoins at once however often it fails.
        Unless they set ``totem.transport``, the nodes use encrypted knet, or udpu if the ``knet`` extra is not installed.
        """
        self.sections = sections
        self.packages = packages
        can_encrypt = find_spec("cryptography") is not None and Path(packages, "corosyncd", "knet").is_dir()
        self._default_transport = ENCRYPTED_KNET if can_encrypt else {"transport": "udpu"}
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
        """What every configuration says of the nodes; ``configure`` writes it after a change."""
        self.write_key(os.urandom(256))
        for node in self:
            self.configure(node)
        Lab.existing.append(self)

    def __enter__(self) -> Self:
        """The lab itself."""
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """End everything. Raises LabError when a daemon does not stop in order, has logged an exception, or leaves something."""
        complaints = self.close()
        if complaints and error is None:
            raise LabError("\n".join(complaints))

    def __getitem__(self, number: int) -> Node:
        """A node."""
        return self.nodes[number]

    def __iter__(self) -> Iterator[Node]:
        """The nodes, by number."""
        return iter(self.nodes.values())

    # Configuration

    def configuration(self, node: Node, **changes: Mapping[str, Any] | list[Any]) -> dict[str, Any]:
        """One node's configuration, as its file has it, with ``changes`` merged in a level deep."""
        usual = {
            "totem": {"version": 2, "cluster_name": "lab", "quarantine_hold": 0},
            "nodelist": {"node": self.nodelist},
            "quorum": {"provider": "corosync_votequorum"},
            "logging": {"to_stderr": "yes", "to_syslog": "no", "timestamp": "hires"},
        }
        if not node.upstream:
            usual["system"] = {"run_dir": str(node.run_dir), "state_dir": str(node.state), "log_dir": str(node.output.parent)}
        sections = merged(merged(merged(usual, self.network.sections(node.number, node.key_file)), self.sections), changes)
        if "transport" not in sections["totem"]:
            sections["totem"] |= self._default_transport | sections["totem"]
        return sections

    def configure(self, node: Node, **changes: Mapping[str, Any] | list[Any]) -> None:
        """Write a node's file, with ``changes`` merged in a level deep; the daemon reads it at its start and at a reload."""
        configuration = self.configuration(node, **changes)
        text = corosync_conf(configuration) if node.upstream else yaml.safe_dump(configuration, sort_keys=False)
        node.file.write_text(text)

    def write_key(self, content: bytes) -> None:
        """Give all nodes another key: for the transport knet with encryption, from the next start or reload on."""
        for node in self:
            node.key_file.unlink(missing_ok=True)
            node.key_file.touch(0o400)
            node.key_file.chmod(0o600)
            node.key_file.write_bytes(content)

    # The cluster

    def start(self, *numbers: int) -> None:
        """Start these nodes, or all that do not run, and wait until all that run are one cluster. Raises LabError."""
        starting = [self[number] for number in numbers] or [node for node in self if node.process is None]
        for node in starting:
            node.start()
        for node in starting:
            if not node.upstream:
                node.wait_ready()
        self.wait_ring([node.number for node in self if node.process is not None])

    def wait_ring(self, members: Collection[int]) -> None:
        """Until each of these nodes sees exactly these members. Raises LabError."""
        for number in members:
            self[number].wait_members(members)

    def partition(self, *groups: Collection[int]) -> None:
        """Only nodes of one group can reach each other; nodes that are named in no group belong to the first."""
        unnamed = set(self.nodes).difference(*groups)
        self.network.partition([unnamed.union(*groups[:1]), *groups[1:]])

    def cut(self, *numbers: int) -> None:
        """Each of these nodes reaches nobody, and the others reach each other."""
        self.partition([], *([number] for number in numbers))

    def heal(self) -> None:
        """Everybody can reach everybody again."""
        self.partition()

    def logs(self) -> str:
        """The ends of all logs."""
        return "\n".join(node.log() for node in self)

    def close(self) -> list[str]:
        """Stop in order what runs, remove what is left; returns what was not as it should be."""
        with self._resources:
            Lab.existing.remove(self)
            complaints = list(self._stop())
            for node in self:
                node.discard()
                if not node.upstream and node.logged("Traceback"):
                    complaints.append(f"an exception in the log of node {node.number}\n{node.log(300)}")
            sweep_leftovers()  # What killed nodes left is removed by the next start of any daemon, which this stands for.
            if left := shared_files_of(set().union(*(node.pids for node in self))):
                complaints.append(f"left in /dev/shm: {left}")
        return complaints

    def _stop(self) -> Iterator[str]:
        """Let corosyncd's daemons end in order; yields what they do wrong."""
        stopping = [node for node in self if node.process is not None and not node.upstream]
        try:
            for node in self:
                node.end_programs()
            for node in stopping:
                node.processes()
                node.signal(signal.SIGTERM)
            for node in stopping:
                status = node.wait_end()
                # Before it listens to signals, the signal ends it, and it has done nothing yet.
                if status != 0 and (status != -signal.SIGTERM or node.has_synchronised()):
                    yield f"node {node.number} exited with status {status}\n{node.log()}"
        except LabError as error:
            yield str(error)


def corosync_conf(sections: Mapping[str, Any], indent: str = "") -> str:
    """The same configuration in the syntax of corosync.conf(5); a list is a section that is there several times."""
    text = ""
    for name, value in sections.items():
        for each in value if isinstance(value, list) else [value]:
            inner = f"{{\n{corosync_conf(each, indent + '  ')}{indent}}}" if isinstance(each, Mapping) else None
            text += f"{indent}{name} {inner}\n" if inner else f"{indent}{name}: {each}\n"
    return text


def merged(sections: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Sections of a configuration with others merged in, a level deep; lists replace what was there."""
    return {**sections} | {
        name: {**sections.get(name, {}), **change} if isinstance(change, Mapping) else change for name, change in changes.items()
    }
