"""The agent's operations on a host's files and daemon. ``commands.agent`` implements them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from corosyncctl.agent.protocol import Message, Operation
from corosyncctl.agent.state import State
from corosyncctl.pacemaker import host_files
from corosyncctl.pacemaker.named_files import HostFiles
from corosyncctl.pacemaker.stored_cib import StoredCib


@dataclass(frozen=True)
class Inspect(Message):
    """Selects the slower parts of an inspection."""

    compare: bool = True
    """Compare the file with the running daemon."""
    probe: bool = False
    """Send a test message through the ring."""
    details: bool = False
    """Report what a cluster change needs."""
    installed: bool = False
    """Report the version of the installed daemon."""
    key_file: str = ""
    """The key file to report, instead of the configured one."""
    dependents: bool = False
    """Report Pacemaker, sbd and DLM, even without ``details``."""
    workload: bool = False
    """Report what Pacemaker runs and cannot run."""


INSPECT: Final = Operation("inspect", Inspect, State, needs_lock=False)


@dataclass(frozen=True)
class Check(Message):
    """Files to validate as the host's daemon would, without installing them. The key and ``users`` need not be installed yet."""

    files: Mapping[str, str]
    node: int
    """The id that the host must get."""
    new_key: bool
    users: Mapping[str, str] = field(default_factory=dict)
    for_start: bool = False
    """Validate them for a start only, and not for a reload of the running daemon."""


@dataclass(frozen=True)
class Checked(Message):
    """The result of a validation. Files that cannot be loaded have only ``errors``."""

    errors: Sequence[str]
    warnings: Sequence[str] = ()
    links: Mapping[int, Sequence[int]] = field(default_factory=dict)
    """Each node's link numbers."""
    addresses: Mapping[int, Sequence[str]] = field(default_factory=dict)
    """Each node's addresses, as this host resolves them."""
    network: str = ""
    """Identifies the host's network stack."""
    consequences: Mapping[str, Sequence[str]] | None = None
    """The old and new value of each derived quantity that a reload would change; None if no daemon is running."""
    needs_restart: Sequence[str] = ()

    @property
    def problems(self) -> Sequence[str]:
        """The errors."""
        return self.errors


CHECK: Final = Operation("check", Check, Checked, needs_lock=False)


@dataclass(frozen=True)
class Upload:
    """One file to install."""

    data: str
    """The content, in base64."""
    previous: str | None
    """The digest of the content that it may replace; None if there must be no file."""
    mode: int | None = None


@dataclass(frozen=True)
class Write(Message):
    """Files to install, in order, after which the ``superseded`` files are renamed to FILE.bak."""

    files: Mapping[str, Upload]
    superseded: Sequence[str] = ()
    backup: bool = True


WRITE: Final = Operation("write", Write, Message)


@dataclass(frozen=True)
class KeyFile(Message):
    """The path of a key file to read."""

    key_file: str


@dataclass(frozen=True)
class Key(Message):
    """A key file's content, in base64."""

    data: str = field(repr=False)


KEY: Final = Operation("key", KeyFile, Key, needs_lock=False)


@dataclass(frozen=True)
class Reloaded(Message):
    """The result of reloading the host's partition."""

    failed: Sequence[str]
    """One line for each member that kept its previous settings."""

    @property
    def problems(self) -> Sequence[str]:
        """The members that failed."""
        return self.failed


RELOAD: Final = Operation("reload", Message, Reloaded, seconds=240)


@dataclass(frozen=True)
class Done(Message):
    """A description of what was done."""

    how: str
    changed: bool = True
    """False if the operation is known to have had nothing to do."""


START: Final = Operation("start", Message, Done, seconds=120)
"""Starts the daemon, and enables it at boot."""


@dataclass(frozen=True)
class StandAlone(Message):
    """The value of two_node for this daemon only, until the next reload."""

    on: bool


STAND_ALONE: Final = Operation("stand-alone", StandAlone, Message)


@dataclass(frozen=True)
class Retired(Message):
    """What a removed node is left with."""

    has_key: bool = True


RETIRE: Final = Operation("retire", Message, Retired, seconds=200)
"""Stops the daemon permanently, since with its old nodelist it would form a cluster of its own, and deletes the key."""


SET_CIB_ASIDE: Final = Operation("cib-set-aside", Message, Done)


@dataclass(frozen=True)
class DeleteCib(Message):
    """The CIBs of the nodes that stay in the cluster. A removed node keeps its own unless one of them supersedes it."""

    copies: Sequence[StoredCib]


DELETE_CIB: Final = Operation("cib-delete", DeleteCib, Done)


@dataclass(frozen=True)
class PacemakerKey(Message):
    """Pacemaker's key, with its owner and mode."""

    key: host_files.Key


PACEMAKER_KEY: Final = Operation("pacemaker-key", Message, PacemakerKey, needs_lock=False)
INSTALL_PACEMAKER_KEY: Final = Operation("pacemaker-key-install", PacemakerKey, Done)


@dataclass(frozen=True)
class DeletePacemakerKey(Message):
    """The digests of the keys of the nodes that stay in the cluster."""

    copies: Sequence[str]


DELETE_PACEMAKER_KEY: Final = Operation("pacemaker-key-delete", DeletePacemakerKey, Message)


@dataclass(frozen=True)
class Report(Message):
    """The host's part of a support bundle."""

    files: Mapping[str, str]


REPORT: Final = Operation("report", Message, Report, needs_lock=False, seconds=120)


@dataclass(frozen=True)
class Salt(Message):
    """Random hexadecimal digits, which all hosts put before the content of each file that they digest."""

    salt: str


@dataclass(frozen=True)
class ResourceFiles(Message):
    """The digests of the files that this host's resources need."""

    files: HostFiles


RESOURCE_FILES: Final = Operation("resource-files", Salt, ResourceFiles, needs_lock=False)
