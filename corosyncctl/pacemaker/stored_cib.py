"""The Pacemaker configuration on this host's disk. It matters even if Pacemaker is not installed, since it may be later.

A named instance of the daemon has no Pacemaker, so it has no CIB, and never touches the host's.
"""

from __future__ import annotations

import itertools
import os
import shutil
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from xml.etree import ElementTree

from corosyncctl.cluster import init_system
from corosyncctl.cluster.pacemaker_presence import runs_pacemaker
from corosyncctl.cluster.programs import PACEMAKER_CIB, NoReply, has_pacemaker_cluster, may_have_pacemaker_cluster
from corosyncctl.pacemaker import publication, tools
from corosyncctl.pacemaker.cib import properties
from corosyncctl.tool import Failed

FILE: Final = Path(PACEMAKER_CIB)


@dataclass(frozen=True)
class StoredCib:
    """What identifies a CIB. The default stands for none.

    Its cluster-name does not: Pacemaker writes that property only once, so it outlives a renaming, and Debian's example cluster.
    """

    exists: bool = False
    nodes: Sequence[str] = ()
    """The names of the cluster nodes, in lower case."""
    version: Sequence[int] = ()
    """admin_epoch and epoch. When nodes meet, Pacemaker keeps the CIB with the highest, whichever cluster it came from."""
    has_resources: bool = False
    secrets: Sequence[str] = ()
    """The names of the files in which cibsecret keeps passwords outside the CIB, as RESOURCE/PARAMETER."""

    @property
    def is_blank(self) -> bool:
        """Whether the CIB has neither a resource nor a second node, like the one that Debian's package leaves."""
        return self.exists and not self.has_resources and len(self.nodes) < 2

    def names_any(self, nodes: Collection[str]) -> bool:
        """Return whether the CIB has one of these nodes."""
        return any(name.lower() in self.nodes for name in nodes)

    def names_only(self, nodes: Collection[str]) -> bool:
        """Return whether the CIB has no other nodes than these. Pacemaker fences those that it cannot reach."""
        return {name.lower() for name in nodes}.issuperset(self.nodes)

    def is_related_to(self, other: StoredCib) -> bool:
        """Return whether the two can be versions of one cluster's CIB.

        One common node proves nothing: every CIB on a host names that host, and Debian's example names node1 on all.
        """
        return not self.nodes or not other.nodes or len({*self.nodes} & {*other.nodes}) > 1

    def is_superseded_by(self, other: StoredCib) -> bool:
        """Return whether the other is the same CIB, or a later version. A reinstalled node's empty CIB is neither."""
        is_complete = other.exists and (other.has_resources or not self.has_resources)
        has_shrunk = other.names_only(self.nodes)
        is_same_cluster = self.is_related_to(other) or has_shrunk or (self.is_blank and self.names_any(other.nodes))
        return is_complete and is_same_cluster and list(other.version) >= list(self.version)


def read() -> StoredCib:
    """Return the CIB on which Pacemaker would start."""
    return StoredCib() if os.environ.get("COROSYNC_INSTANCE") else _read(FILE.parent)


def may_have_resources() -> bool:
    """Return whether Pacemaker is installed, and its CIB has resources or cannot be read by this user."""
    return may_have_pacemaker_cluster() and (not os.access(FILE, os.R_OK) or read().has_resources)


def is_unserved(seconds: float) -> bool:
    """Return whether this host has resources, and a Pacemaker that is neither running, starting nor masked.

    It counts as starting if the init system does not reply within ``seconds``. For a user who may not read the CIB, the
    background reader's last word on it counts.
    """
    is_hidden = may_have_pacemaker_cluster() and not os.access(FILE, os.R_OK)
    has_resources = publication.HAD_RESOURCES.exists() if is_hidden else has_pacemaker_cluster() and read().has_resources
    if not has_resources or runs_pacemaker():
        return False
    try:
        if is_hidden and not init_system.is_running():  # It may not answer this user.
            return False
        return init_system.is_left_stopped(tools.SERVICE, seconds) and not runs_pacemaker()
    except NoReply:
        return False


def stored_properties() -> dict[str, str] | None:
    """Return the cluster properties in the CIB file; None if it cannot be read."""
    cib = _parsed()
    return None if cib is None else properties(cib)


def manages_single_node() -> bool:
    """Return whether the CIB file has resources and no second node, so that a cluster of one is intended."""
    if (cib := _parsed()) is None:
        return False
    return cib.find("configuration/resources/*") is not None and len(cib.findall("configuration/nodes/node")) <= 1


def _parsed() -> ElementTree.Element | None:
    try:
        return ElementTree.parse(FILE).getroot() if has_pacemaker_cluster() else None
    except (OSError, ElementTree.ParseError):
        return None


def _read(folder: Path) -> StoredCib:
    """Like Pacemaker's readCibXmlFile, fall back on the latest backup if the file is missing or damaged."""
    backups: list[Path] = []
    with suppress(OSError):
        backups = sorted(folder.glob("cib-*.raw"), key=os.path.getctime, reverse=True)
    for file in (folder / FILE.name, *backups):
        with suppress(OSError, ElementTree.ParseError, ValueError):
            cib = ElementTree.parse(file).getroot()
            nodes = (node for node in cib.iterfind("configuration/nodes/node[@uname]") if node.get("type") != "remote")
            return StoredCib(
                exists=True,
                nodes=sorted(node.get("uname", "").lower() for node in nodes),
                version=[int(cib.get(name, 0)) for name in ("admin_epoch", "epoch")],
                has_resources=cib.find("configuration/resources/*") is not None,
                secrets=[f"{file.parent.name}/{file.name}" for file in secret_files()],
            )
    return StoredCib()


def secret_files() -> list[Path]:
    """Return the files of cibsecret."""
    return sorted(path for path in FILE.parent.with_name("lrm").glob("secrets/*/*") if path.is_file())


def set_aside() -> Path | None:
    """Move the CIB and its backups into a new directory, and return that; None if there is no CIB. Raises OSError, Failed."""
    if not read().exists:
        return None
    _require_stopped()
    names = itertools.chain(["bak"], (f"bak.{number}" for number in itertools.count(2)))
    shelf = next(path for name in names if not os.path.lexists(path := FILE.parent.with_suffix(f".{name}")))
    shelf.mkdir(0o700)
    publication.HAD_RESOURCES.unlink(missing_ok=True)
    for file in _files_in(FILE.parent):  # The directory itself stays: it has Pacemaker's owner, and may be a mount point.
        shutil.move(file, shelf / file.name)
    return shelf


def delete(copies: Collection[StoredCib]) -> bool:
    """Delete the CIB, provided that one of the cluster's ``copies`` supersedes it, and return whether one does.

    Its backups, the scheduler's inputs, and versions that were set aside hold the fence devices' passwords too, and go with it.
    So do those files of cibsecret that another node has. Raises OSError, Failed.
    """
    cib = read()
    if os.environ.get("COROSYNC_INSTANCE") or not any(map(cib.is_superseded_by, copies)):
        return False
    _require_stopped()
    for shelf in FILE.parent.parent.glob(f"{FILE.parent.name}.bak*"):
        former = _read(shelf)
        # A further node marks the CIB of another cluster that had some of the same hosts.
        if former.has_resources and former.names_only(cib.nodes) and any(map(former.is_superseded_by, copies)):
            shutil.rmtree(shelf)
    publication.HAD_RESOURCES.unlink(missing_ok=True)
    shared = {name for copy in copies for name in copy.secrets}
    secrets = (file for file in secret_files() if f"{file.parent.name}/{file.name}" in shared)
    for file in (*secrets, *FILE.parent.with_name("pengine").glob("pe-*"), *_files_in(FILE.parent)):
        file.unlink()
    return True


def _files_in(folder: Path) -> list[Path]:
    """Return the files with the CIB itself last, so that a rerun after an interruption comes to the same decision."""
    return sorted((path for path in folder.glob("*") if path.is_file()), key=lambda path: path.name == FILE.name)


def _require_stopped() -> None:
    if tools.is_running():
        raise Failed("Pacemaker is running, and would write its configuration again; stop it first: systemctl stop pacemaker")
