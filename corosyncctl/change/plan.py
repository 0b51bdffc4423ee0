"""What a change of the configuration will put on each host. A plan is a value: ``rollout`` validates and applies it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from corosyncctl.agent.session import ClusterSession, Leaver
from corosyncctl.change.refusals import refuse_unconfigured
from corosyncctl.config_files.editor import Editor, editor
from corosyncctl.config_files.edits import TOTEM, shared_settings, version_of
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed
from corosyncd.config.differences import differences

Files = Mapping[str, str]
"""The text of a host's configuration files, by path. The daemon reads the first."""


@dataclass(frozen=True)
class ChangePlan:
    """One change to the cluster's configuration. A command that changes it in several steps makes a plan for each."""

    files: Mapping[TargetHost, Files] = field(default_factory=dict)
    edited: frozenset[TargetHost] = frozenset()
    """The hosts whose files are edits of their own. The others' files are replaced, which may discard content."""
    keys: Mapping[TargetHost, bytes] = field(default_factory=dict)
    """The key to install on each host that needs it."""
    users: Mapping[TargetHost, Mapping[str, str]] = field(default_factory=dict)
    """Files to put into uidgid.d, by name."""
    superseded: Mapping[TargetHost, Sequence[str]] = field(default_factory=dict)
    """Files that are renamed when the host gets its configuration in the other format."""
    joiners: frozenset[TargetHost] = frozenset()
    """Stopped hosts that have no configuration for this cluster. They get their files last, so that they cannot vote early."""
    added: TargetHost | None = None
    """The joining host of ``node add``, which is marked for its first ``start``."""
    leaver: Leaver | None = None
    two_node: bool = False
    """Whether two_node may be turned on."""
    keeps_sbd_rules: bool = False
    """Whether to refuse files that newly break a watchdog rule. The commands that change nodes or votes only warn of that."""
    copies_local_file: bool = False
    """Whether every node gets a copy of this node's file, as a joining one does, and so must keep it as private."""
    backup: bool = True
    """Whether FILE.bak gets the replaced content. A later step leaves it as it was before the command."""

    @property
    def first_file(self) -> Editor:
        """An editor for a copy of the first host's file. All hosts get the same cluster-wide settings."""
        return file_of(next(iter(self.files.values())))

    def with_files(self, host: TargetHost, files: Files) -> ChangePlan:
        """Return the plan with these files for a host."""
        return replace(self, files={**self.files, host: files})

    def with_version(self, version: int) -> ChangePlan:
        """Return the plan with this config_version in all files."""

        def set_version(file: Editor) -> None:
            file.put(TOTEM, "config_version", str(version))

        return replace(self, files={host: edited(files, set_version) for host, files in self.files.items()})


def file_of(files: Files) -> Editor:
    """Return an editor for a copy of the file that a host's daemon reads."""
    return editor(*next(iter(files.items())))


def edited(files: Files, change: Callable[[Editor], object]) -> Files:
    """Return a host's files after ``change`` has edited each. Raises Failed."""
    editors = [editor(path, text) for path, text in files.items()]
    for file in editors:
        change(file)
    return {file.name: file.text for file in editors}


def plan_edit(session: ClusterSession, hosts: Iterable[TargetHost], change: Callable[[Editor], None]) -> ChangePlan:
    """Return the plan that edits each host's own files, and raises their config_version if they have one.

    Raises Failed unless the edited files agree.
    """
    files = {}
    for host in hosts:
        refuse_unconfigured(session.states, [host])
        if not session.states[host].files:
            raise Failed(f"{host.name} has no configuration; run corosyncctl config sync first")
        files[host] = edited(session.states[host].files, change)
    _require_agreement(files)
    plan = ChangePlan(files, edited=frozenset(files))
    version = _next_version(session, files)
    return plan if version is None else plan.with_version(version)


def _require_agreement(planned: Mapping[TargetHost, Files]) -> None:
    (first, wanted), *others = ((host, shared_settings(*file)) for host, files in planned.items() for file in files.items())
    for host, settings in others:
        if rows := differences(wanted, settings):
            raise Failed(
                f"the configurations of {first.name} and {host.name} differ in {listed(row.key for row in rows)}.\n"
                "Rerun an interrupted command, or run corosyncctl config sync on a node with the correct file"
            )


def _next_version(session: ClusterSession, planned: Mapping[TargetHost, Files]) -> int | None:
    """Return the config_version for the edited files; None if no file has that setting.

    A file that the edit leaves as it is may have got the new version from an interrupted run.
    """
    unchanged: list[int] = []
    changing: list[int] = []
    for host, files in planned.items():
        for path, text in files.items():
            present = session.states[host].files[path]
            (unchanged if text == present else changing).append(version_of(path, present))
    if not any(unchanged + changing):
        return None
    latest = max([*changing, session.running_version])
    return max([*unchanged, latest + 1 if changing else latest])
