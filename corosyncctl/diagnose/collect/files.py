"""Observes this host's configuration and key files."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from typing import Final

from corosyncctl.cluster import versions
from corosyncctl.cluster.reload_preview import KEY, Change, predict
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.diagnose.model.observations import Files
from corosyncctl.tool import printable
from corosyncd.config.document import Document
from corosyncd.config.load import THIS_HOST, HostFacts
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.schema import setting_of

_RIGHTS: Final = re.compile(r"Permission denied|not writable by this user")


def host_facts(snapshot: Snapshot | None) -> HostFacts:
    """Return how to validate the daemon's file. This Python's packages matter only if the daemon runs in it."""

    def check_libraries(document: Document) -> None:
        if versions.has_corosyncd() and (snapshot.corosyncd if snapshot else "corosyncd" in (versions.installed(None) or "")):
            THIS_HOST.check_libraries(document)

    return HostFacts(check_libraries=check_libraries, starts_corosync=lambda: versions.starts_corosync(snapshot))


def daemon_errors(errors: Iterable[object], *, privileged: bool) -> list[str]:
    """Return the errors that would affect the daemon, which excludes an unprivileged caller's permission errors."""
    return [printable(text) for text in map(str, errors) if privileged or not _RIGHTS.search(text)]


def files_of(loaded: LoadedConfiguration, snapshot: Snapshot | None) -> Files | None:
    """Check this host's files against the daemon. Return None if the caller may not inspect them. Raises CorosyncError."""
    if loaded.errors:
        errors = daemon_errors(loaded.errors, privileged=os.geteuid() == 0)
        return Files(errors) if errors else None
    if snapshot is None:
        return Files()
    plan = predict(loaded, try_ports=False, count_votes=False)
    key = all(change.name != KEY for change in plan.at_once) if snapshot.corosyncd and loaded.knet_key else None
    # This warning means that a file in uidgid.d is unreadable.
    unread = any("not readable by this user" in str(each) for each in loaded.warnings)
    pending = [_text(change) for change in plan.at_once if change.name != KEY and not (unread and "uidgid" in change.name)]
    needs_restart = [_text(change) for change in plan.after_restart]
    return Files((), pending, needs_restart, None if plan.refused else key, all_stopped=plan.all_stopped, refused=plan.refused)


def _text(change: Change) -> str:
    """Describe a change for status, its page and bundles. A heuristic or an application's key is only named: it may be secret."""
    is_foreign = "." in change.name and setting_of(change.name) is None
    return printable(change.name if is_foreign else f"{change.name} ({change})")
