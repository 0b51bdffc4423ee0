"""Events of the executive process: startup, shutdown, engine supervision and reloads."""

from typing import Final

from corosyncd.log.template import If, Templates

MAIN: Final[Templates] = {
    # Messages with upstream's text, in some cases followed by a reason.
    "daemon_starting": "Corosync Cluster Engine {version} starting up",
    "daemon_exiting": ("Corosync Cluster Engine exiting ", If("status", "with status {status}: {reason}", "normally")),
    "shutdown_signal": "Node was shut down by a signal",
    "process_not_scheduled": (
        "Corosync main process was not scheduled (@{epoch_ms}) for {pause_ms:.4f} ms (threshold is {threshold_ms:.4f} ms). "
        "Consider token timeout increase."
    ),
    "sync_completed": "Completed service synchronization, ready to provide service.",
    "continuous_gather": (
        "Totem is unable to form a cluster because of an operating system or network fault (reason: continuous gather). "
        "The most common cause of this message is that the local firewall is configured improperly. {attempts} attempts "
        "in a row have failed.",
        If("silent", " Nothing is received from {silent:nodes}: check the daemon there, the firewall and the cabling."),
        If(
            "disagreeing",
            " No consensus with {disagreeing:nodes}: check that datagrams from this node arrive there, and the log there.",
        ),
    ),
    # Messages that only corosyncd logs.
    "daemon_crashed": "Corosync Cluster Engine has failed and exits with status {status}",
    "event_loop_error": "{reason}",
    "build": ("corosyncd runs ", If("compiled", "compiled", "as pure Python")),
    "config_loaded": "Using configuration file {path}",
    "config_warning": "{reason}",
    "start_refused": "{reason}",
    "start_waiting": "Startup is waiting for {reason}; corosyncd -t gives details",
    "names_unresolved": "Running without some links: waiting for {reason}; corosyncd -t gives details",
    "name_resolved": "{name} now resolves to {address}: adding link {link} of node {node}",
    "name_rejected": "The address of {name} is not used: {reason}",
    "reload_signal": "{signal}: requesting a configuration reload on every node",
    "signal_ignored": "{signal} has no effect: the flight record is always on disk",
    "helper_restarted": "The helper process '{helper}' was killed and has been restarted",
    "confinement_incomplete": "Processes run without {mechanism} ({reason}); see the manual's security page",
    "confinement_off": "Processes are not confined: system.confinement is off",
    "expected_votes_not_stored": "Expected votes will not survive a restart: {reason}",
    "cgroup_move_failed": "Could not move to the root cgroup: {reason}",
    "nice_failed": "Could not set nice value {nice}: {reason}",
    "realtime_denied": "Could not set {wanted} ({reason}): a busy host can delay the token",
    "engine_realtime_denied": "Engines run at normal priority: {reason}",
    "memory_lock_denied": "Could not lock memory ({reason}): swapping can delay the token",
}

SERV: Final[Templates] = {
    # Messages with upstream's text, in some cases followed by a reason.
    "engine_loaded": "Service engine loaded: {title} [{service}]",
    "engine_unloaded": "Service engine unloaded: {title}",
    "engines_unloading": "Unloading all Corosync service engines. Reason: {reason}",
    # Messages that only corosyncd logs.
    "engine_load_failed": "{reason}",
    "engine_fatal": "{reason}",
    "engine_died": "Engine {engine} has died: {reason}",
    "engine_disabled": "Engine {engine} is disabled until the daemon is restarted: {reason}",
    "engine_lost_messages": "Engine {engine} may have lost {messages} message(s), which it had not confirmed when it died",
    "engine_killed": "Killing engine {engine}: {reason}",
    "engine_restarted": "Engine {engine} is back (restart {restarts} since this node started)",
    "engine_protocol_error": "Engine {engine} violated the engine link protocol: {reason}",
    "engine_send_failed": "Cannot send to engine {engine}: {reason}",
    "clients_disconnected": "Closed the other connections of {count} process(es) that used engine {engine}: {pids}",
    "sync_interrupted": "An engine died during synchronisation: re-forming the ring",
    "orders_dropped": (
        "Administrative requests from {nodes:nodes} were dropped: the ring changed before it could confirm them. "
        "corosyncd resends such a request; on an upstream node, repeat the command."
    ),
}

SYNC: Final[Templates] = {
    "sync_message_malformed": "dropped a malformed message from node {node}: {reason}",
    "sync_overdue": (
        "Synchronisation has waited for {seconds:.1f} s for {step} from {nodes:nodes}; clients are not served until it "
        "completes. Check the log there for a hung or busy engine."
    ),
}

WD: Final[Templates] = {
    "watchdog_reset_pending": "The previous daemon failed with the watchdog armed: waiting up to {seconds:.0f} s for the reset",
    "watchdog_reset_missed": "The watchdog did not reset this host: check its driver. Startup continues",
}

CFG: Final[Templates] = {
    "config_reloaded": "Configuration was reloaded: {changes}",
    "config_invalid": "Configuration is not valid: {reason} The current parameters remain in effect.",
    "reload_requested": "Config reload requested by node {node}",
    "reload_failed": "Unable to reload config file: {reason}",
    "setting_needs_restart": "Modified entry '{key}' in corosync.yaml cannot be changed at run-time",
}
