"""Reloads the cluster and collects each node's result from ``runtime.reload.`` in the local map."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from coroipc.errors import InvalidParameter, TryAgain
from corosyncctl.cluster.snapshot import time_limit
from corosyncctl.tool import printable, retry_while_busy
from corosyncd.icmap.runtime_keys import RELOAD_ERROR, RELOAD_REPORTS, RELOAD_SUMMARY
from libcfg import Cfg
from libcmap import Cmap, Plain

RELOAD_SECONDS: Final = 150.0
"""The time limit for a reload. It may have to wait for the previous reload, and each may wait a minute for a name server."""
RESULT_SECONDS: Final = 70.0
"""How much longer than the local node another node may take to read its file."""
FIRST_REPORT_SECONDS: Final = 3.0
"""A member that has not reported within this time after the local result was delivered is assumed to run Corosync."""
POLL_SECONDS: Final = 0.05
ATTEMPTS: Final = 10
"""The number of reload attempts, a second apart, while a membership is being formed."""
_PREFIXES: Final = ("nodelist.node.", "runtime.members.", RELOAD_REPORTS, RELOAD_ERROR)


class Result(NamedTuple):
    """One node's result. ``status`` is applied, refused, reading (unfinished), unknown or absent."""

    id: int
    name: str
    status: str
    detail: str

    @property
    def failed(self) -> bool:
        """Whether the node is known to run with its previous settings."""
        return self.status in ("refused", "reading")


def reload_cluster() -> list[Result]:
    """Reload all members, and return a result for every node of the resulting nodelist. Raises CorosyncError, Failed."""
    with time_limit(RELOAD_SECONDS + RESULT_SECONDS), Cfg() as cfg, Cmap() as cmap:
        own = cfg.local_nodeid()
        try:
            retry_while_busy(cfg.reload_configuration, ATTEMPTS)
            status = "applied"
        except InvalidParameter:
            status = "refused"
        keys = _await_reports(cmap, own)
    # An upstream daemon reports only through its reply and, from 3.1.9 on, the error message.
    keys.setdefault(f"{RELOAD_REPORTS}{own}.status", "refused" if RELOAD_ERROR in keys else status)
    keys.setdefault(f"{RELOAD_REPORTS}{own}.detail", keys.get(RELOAD_ERROR, ""))
    return _results(keys)


def _await_reports(cmap: Cmap, own: int) -> dict[str, Plain]:
    started = unfinished_at = time.monotonic()
    while True:
        with suppress(TryAgain):  # A membership change is in progress.
            keys = {key: value.value for prefix in _PREFIXES for key, value in cmap.items(prefix)}
            states = {result.id: result.status for result in _results(keys)}
            now = time.monotonic()
            # Keep waiting while the local report is outstanding, because a stalled ring delays all reports. The summary key shows
            # that the local daemon is corosyncd, and so will report.
            if states.get(own) == "reading" or (states.get(own) == "unknown" and RELOAD_SUMMARY in keys):
                unfinished_at = now
            waiting = {"reading", "unknown"} if now - unfinished_at < FIRST_REPORT_SECONDS else {"reading"}
            if waiting.isdisjoint(states.values()) or now - started > RESULT_SECONDS:
                return keys
        time.sleep(POLL_SECONDS)


def _results(keys: Mapping[str, Plain]) -> list[Result]:
    results = []
    for key, node in keys.items():
        if key.endswith(".nodeid") and isinstance(node, int):
            status, detail = (str(keys.get(f"{RELOAD_REPORTS}{node}.{field}", "")) for field in ("status", "detail"))
            if keys.get(f"runtime.members.{node}.status") != "joined":
                status, detail = "absent", "not a member"
            elif not status:
                status, detail = "unknown", "upstream Corosync does not exchange results; see the node's log"
            results.append(Result(node, str(keys.get(key.removesuffix("nodeid") + "name", f"node {node}")), status, detail))
    return sorted(results)


def table(results: Sequence[Result]) -> str:
    """Format one line per node."""
    width = max((len(result.name) for result in results), default=0)
    return "\n".join(printable(f"{each.name:{width}}  {each.status:7}  {each.detail}".rstrip()) for each in results)
