"""Events of the service engines and of the processes that host them."""

from typing import Final

from corosyncd.log.template import If, Templates

ENGINES: Final[Templates] = {
    # Messages with upstream's text.
    "client_denied": "Denied connection attempt from {uid}:{gid}",
    "node_shut_down": "Node {node} was shut down by sysadmin",
    "config_version_mismatch": "{reason}",
    "quorum_provider": "Using quorum provider {provider}",
    "quorum_gained": "This node is within the primary component and will provide service.",
    "quorum_lost": "This node is within the non-primary component and will NOT provide any services.",
    "quorum_members": "{row}",
    "quorum_waiting_for_all": "Waiting for all cluster members. Current votes: {votes} expected_votes: {expected_votes}",
    "quorum_device_lost": "Lost contact with quorum device {device}",
    # Messages with upstream's text, followed by details that upstream omits.
    "cpg_joined": "got procjoin message from cluster node {node} ({address}) for pid {client_pid}, group:{group}",
    "cpg_left": "got procleave message from cluster node {node} ({address}) for pid {client_pid}, group:{group}",
    "cpg_joined_with_node": "joinlist_messages[{index}] group:{group}, ip:{address}, pid:{client_pid}, node:{node}",
    "cpg_left_with_node": "left_list[{index}] group:{group}, ip:{address}, pid:{client_pid}, node:{node}",
    "cpg_mcast_requested": (
        "got ",
        If("fragment", "fragmented "),
        If("zero_copy", "ZC "),
        "mcast request on {connection:#x}, pid:{client_pid}, group:{group}",
    ),
    # Events that any engine can log.
    "engine_crashed": "the engine has failed and is exiting",
    "engine_not_found": "{reason}",
    "engine_start_failed": "the engine {engine} cannot start",
    "message_undecodable": "Dropped an undecodable message from node {node} ({reason}); further ones are counted in {counter}",
    "request_failed": "request {request} of process {client_pid} failed",
    "request_too_long": "request {request} of process {client_pid} is too long ({size} bytes): dropped",
    "client_refused": "Process {client_pid} of user {uid} cannot connect: {reason}",
    "clients_not_accepted": "New clients cannot be accepted: {reason}",
    "client_slow": "process {client_pid} ({command}) is not reading its events: {queued_bytes} bytes are queued",
    "client_missed_events": (
        "process {client_pid} ({command}) has missed events: {reason}. It can still send; its connection will be closed "
        "when it next reads"
    ),
    "client_disconnected": "process {client_pid} ({command}) of user {uid} disconnected: {reason}",
    "client_not_tracked": "A client's connections may not end together after a crash: {reason}",
    "client_dropped": "the connection of process {client_pid} ({command}) of user {uid} was closed: {reason}",
    # Events of the cfg, cpg and votequorum engines.
    "kill_requested": "Node {by} is killing the daemon of node {node}: {reason}",
    "cpg_members_kept": "Disconnected clients stay in their groups for up to {seconds:.1f} s, so that they can rejoin",
    "cpg_message_dropped": "cpg message of client {client_pid} dropped: {reason}",
    "zero_copy_refused": "zero-copy buffer of process {client_pid} refused: {reason}",
    "votes_refused": "{votes} votes were refused: {reason}",
    "quorum_config_rejected": "{reason} The current settings remain in effect",
    "quorum_config_notice": "{reason}",
    "last_man_standing_disabled": "last_man_standing needs one vote on every node: it is disabled",
    # Events of the pload engine.
    "load_test_size_limited": "pload.size is limited to {size}",
    "load_test_starting": "Starting the load test: it terminates every daemon in the cluster",
    "load_test_ignored": "node {node} requested a load test of {messages} messages of {size} bytes: ignored",
    "load_test_finished": (
        "{messages} messages of {size} bytes in {seconds:.3f} s: {rate:.3f} messages/s, {mib_per_second:.3f} MiB/s"
    ),
    # Events of the mon and wd engines.
    "resource_unreadable": "resource {resource} cannot be read: {reason}",
    "resource_state_changed": "resource {resource} changed from {previous} to {state}",
    "resource_period_invalid": (
        "resource {resource}: poll_period {value!r} is ignored: it must be {minimum} to {maximum} (milliseconds)"
    ),
    "resource_deleted": "resource {resource} was deleted from the map: it is no longer monitored",
    "resource_without_recovery": "resource {resource} has no recovery key: it is not monitored",
    "resource_late": "resource {resource}: its report is {late_ms:.0f} ms late (period {period_ms} ms)",
    "resource_failed": "resource {resource} has failed; recovery: {recovery}",
    "recovery_failed": "resource {resource}: {recovery} is not possible: {reason}",
    "watchdog_off": (
        "The watchdog is ",
        If("explicit", "disabled", "not enabled"),
        " by the configuration (resources.watchdog_device)",
    ),
    "watchdog_unusable": "The watchdog {device} cannot be used ({reason}): is a watchdog driver loaded (for example softdog)?",
    "watchdog_armed": "The watchdog {device} is armed",
    "watchdog_timeout_invalid": (
        "{key} {value!r} is ignored: it must be {minimum} to {maximum} (u32, seconds); it stays {seconds}"
    ),
    "watchdog_timeout_rejected": (
        "The watchdog ",
        If("seconds", "keeps its timeout of {seconds} s", "does not report its timeout"),
        "; {requested} s was requested",
    ),
    "watchdog_keepalive_skipped": "The executive took {seconds:.1f} s to respond: skipping the watchdog keepalive",
    "watchdog_keepalive_failed": "The watchdog cannot be reached: {reason}",
    "watchdog_keepalive_stopped": "Watchdog keepalives have stopped",
    "watchdog_disarm_failed": "The watchdog cannot be disarmed: {reason}",
}
