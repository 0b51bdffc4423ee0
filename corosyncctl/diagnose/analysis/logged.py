"""Accounts for every warning in a daemon's log. One that no other finding covers is shown as it was logged."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import NodeObservations, Observations
from corosyncctl.logs.levels import ROUTINE, UNKNOWN

ID: Final = "logged-warning"
MOST_SHOWN: Final = 5
"""The number of different warnings shown for each node, the latest first."""
COVERED: Final = {
    "daemon-failed": "daemon_exiting engines_unloading engine_fatal engine_load_failed engine_not_found start_refused",
    "daemon-crashed": "daemon_crashed",
    "daemon-waiting": "start_waiting watchdog_reset_pending",
    "config-version": "config_version_mismatch",
    "engine-disabled": "engine_disabled",
    "name-unresolved": "names_unresolved",
    "key-mismatch": "crypto_mismatch",
    "nodelist-mismatch": "local_node_list_differs peer_node_list_differs node_id_mismatch sender_mismatch",
    "broken-pair": "pair_unreachable",
    "quarantined": "node_quarantined local_node_quarantined node_not_responding health_check_blocked",
    "node-unstable": "node_lossy local_node_lossy",
    "node-silent": "node_unreachable",
    "node-missing": "node_isolated",
    "packet-loss": "link_lossy frames_retransmitted",
    "configuration": "config_warning",
    "firewall": "continuous_gather",
    "priority": "realtime_denied",
    "locking": "memory_lock_denied",
    "confinement": "confinement_incomplete",
}
"""The findings and ``doctor`` checks that report a warning's condition for as long as it lasts."""
EXEMPT: Final = {
    "realtime_enabled": "only stored flight records have it, and the daemon has dealt with the delay",
    "watchdog_off": "it states a choice in the configuration",
    "resource_without_recovery": "the built-in resources have no recovery by default",
    "client_denied": "any local user can cause it, and the client gets an error",
    "votes_refused": "the client gets an error",
    "load_test_starting": "an administrator has asked for the load test",
    "load_test_size_limited": "it concerns only the load test",
}
LASTING: Final = """
    cgroup_move_failed engine_realtime_denied expected_votes_not_stored last_man_standing_disabled name_rejected nice_failed
    socket_buffer_small watchdog_keepalive_stopped watchdog_reset_missed watchdog_timeout_rejected watchdog_unusable
""".split()  # noqa: SIM905
"""The warnings that are logged once, and shown until the daemon is restarted."""
PASSING: Final = """
    address_unlisted client_missed_events client_not_tracked client_refused client_slow clients_not_accepted config_invalid
    cpg_message_dropped datagrams_invalid decompression_failed engine_crashed engine_died engine_killed engine_protocol_error
    engine_send_failed engine_start_failed event_loop_error exit_notice_failed failed_to_receive frame_flood frame_forged
    frames_missing helper_restarted join_flood key_change_waiting load_test_ignored members_unlisted message_undecodable
    engine_lost_messages node_unlisted orders_dropped process_not_scheduled
    quorum_config_notice quorum_config_rejected recovery_failed recovery_failed_repeatedly
    reload_failed request_failed request_too_long resource_deleted resource_failed resource_late resource_period_invalid
    resource_unreadable ring_not_delivering ring_sequence_implausible ring_stalled send_failed
    sync_message_malformed sync_overdue token_lost_repeatedly watchdog_disarm_failed watchdog_keepalive_failed
    watchdog_keepalive_skipped watchdog_timeout_invalid zero_copy_refused
""".split()  # noqa: SIM905
"""The warnings that are shown while they are recent, as is any that this release does not know."""
_ACCOUNTED: Final = {*" ".join(COVERED.values()).split(), *EXEMPT, "link_down"}
"""Earlier releases logged the last as a warning."""
_ACCOUNTED_BY_TEXT: Final = re.compile(
    r"host: host: \d+ has no active links|Watchdog (not enabled|disabled) by|resource \S+ missing a|Totem is unable to form"
    r"|Could not (increase RLIMIT_MEMLOCK|set SCHED_RR|set priority|mlockall)|Denied connection|Process pause detected"
)


def warnings(observed: Observations, found: Iterable[Finding] = ()) -> Iterator[Finding]:
    """Yield the warnings of each running daemon that neither the tables nor these findings account for."""
    cited = {event.name for finding in found for _, event in finding.evidence} - {""}
    if "process_paused" in cited:
        cited.add("process_not_scheduled")
    for seen in observed.by_node.values():
        latest = {event.name or re.sub(r"\d+", "", event.text): event for event in _unaccounted(seen) if event.name not in cited}
        for warning in sorted(latest.values(), key=lambda event: event.time, reverse=True)[:MOST_SHOWN]:
            summary = f"The daemon logged at {warning.time:%H:%M:%S}: {warning.text.splitlines()[0]}"
            yield seen.finding(ID, Severity.WARN, summary, "See it in its context: corosyncctl events", [warning])


def _unaccounted(seen: NodeObservations) -> Iterator[Event]:
    lasting = [event for event in seen.run if event.name in LASTING]
    for event in (*lasting, *seen.lately):
        is_warning = event.text.strip() and event.level not in (*ROUTINE, UNKNOWN)
        if is_warning and event.name not in _ACCOUNTED and not _ACCOUNTED_BY_TEXT.match(event.text):
            yield event
