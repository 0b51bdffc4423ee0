"""Each member's result of the latest reload, exchanged on the ring and published under ``runtime.reload.<nodeid>.``.

A node reports twice: when it starts to read its file, and with the result. The first report distinguishes a slow corosyncd node
from a Corosync node, which never reports.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from coroipc.errors import Status
from coroipc.layouts import decode_text, encode, encode_text
from corosyncd.engines.cfg.wire import MAXIMUM_DETAIL, Reload, ReloadReport, ReloadState
from corosyncd.engines.engine import Host, KeyChange, KeyOperation
from corosyncd.icmap.runtime_keys import RELOAD_ERROR, RELOAD_REPORTS, RELOAD_SUMMARY
from corosyncd.icmap.values import NO_VALUE, text, text_of

_MEMBER_STATUS: Final = re.compile(r"runtime\.members\.(\d+)\.status")


class ReloadReports:
    """Sends this node's reports and publishes those of all nodes."""

    def __init__(self, host: Host) -> None:
        """Start with no reload in progress, so that a restarted engine ignores the reports of an earlier reload."""
        self._host = host
        self._latest: Reload | None = None
        self._reporters: set[int] = set()
        """The nodes whose reports this process has published. The map replica may not show them yet."""

    def begin(self, reload: Reload) -> None:
        """Discard the previous results, and report that this node is reading its file."""
        self._latest = reload
        published = {name.split(".")[2] for name, _ in self._host.keys(RELOAD_REPORTS)}
        self._forget(self._reporters | {int(node) for node in published if node.isdigit()})
        self._send(reload, ReloadState.READING, "")

    def finish(self, reload: Reload, status: int) -> None:
        """Report this node's result, with the details that the executive has already published in the map."""
        state, key = (ReloadState.APPLIED, RELOAD_SUMMARY) if status == Status.OK else (ReloadState.REFUSED, RELOAD_ERROR)
        self._send(reload, state, text_of(self._host.key(key)))

    def delivered(self, source: int, report: ReloadReport) -> None:
        """Publish a report, unless a later reload has superseded it."""
        if (report.node_id, report.connection) != self._latest:
            return
        self._reporters.add(source)
        fields = {"detail": decode_text(report.detail[:MAXIMUM_DETAIL]), "status": report.state.name.lower()}
        prefix = f"{RELOAD_REPORTS}{source}."
        self._host.change_keys(
            [KeyOperation("set", prefix + key, text(value), permission=False) for key, value in fields.items()]
        )

    def keys_changed(self, changes: Iterable[KeyChange]) -> None:
        """Forget the result of a node that leaves: it may return with a different file."""
        matches = (_MEMBER_STATUS.fullmatch(change.name) for change in changes if text_of(change.new) == "left")
        self._forget({int(match[1]) for match in matches if match})

    def _send(self, reload: Reload, state: ReloadState, detail: str) -> None:
        self._host.multicast_raw(encode(ReloadReport(*reload, state, encode_text(detail)[:MAXIMUM_DETAIL])))

    def _forget(self, nodes: set[int]) -> None:
        self._reporters -= nodes
        if names := [f"{RELOAD_REPORTS}{node}.{field}" for node in sorted(nodes) for field in ("status", "detail")]:
            self._host.change_keys([KeyOperation("delete", name, NO_VALUE, permission=False) for name in names])
