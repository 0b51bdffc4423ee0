"""Keeps a host that has been a cluster node from starting on the corosync package's example configuration.

The daemon falls back on the example if corosync.yaml goes missing. The host would then be a quorate cluster of one, and
Pacemaker, which still has the old cluster's resources, would fence the healthy nodes.
"""

from __future__ import annotations

from pathlib import Path

from corosyncd.config import source
from corosyncd.config.packaged_example import MARKER, is_packaged_example, traces_of_cluster
from corosyncd.config.problems import STATUS_CONFIGURATION
from corosyncd.config.settings import DaemonSettings, default_state_directory
from corosyncd.daemon.system.start_error import StartError
from corosyncd.log.api import Logger


def refuse_example(settings: DaemonSettings, node_id: int) -> None:
    """Raise StartError if the file is the example, and the state directory shows that the host has run on another."""
    if not is_packaged_example(settings["file"]):
        return
    if traces := traces_of_cluster(settings["state_dir"], node_id):
        raise StartError(
            f"{settings['file']} is the corosync package's unedited example, but this host has been a node of another cluster; "
            f"restore its configuration. To run it as a quorate cluster of one instead, remove {', '.join(traces)}",
            STATUS_CONFIGURATION,
        )


def remember(settings: DaemonSettings, log: Logger) -> None:
    """Leave the marker if the node runs on a real configuration that the example could take the place of."""
    # This also answers the question about both files for later reloads, which would otherwise wait for dpkg.
    real = [file for file in source.DEFAULT_FILES if not is_packaged_example(file)]
    file, marker = settings["file"], Path(default_state_directory(), MARKER)  # The example has no system.state_dir.
    if file not in real and (Path(settings["state_dir"]) != marker.parent or is_packaged_example(file)):
        return
    try:
        marker.parent.mkdir(parents=True, exist_ok=True)
        marker.touch()
    except OSError as error:
        log.warning("config_warning", reason=f"cannot create {marker}: {error.strerror}")
