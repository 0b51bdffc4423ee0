"""Looks for a missing or example configuration without the agent: on this host, and on hosts that have no corosyncctl."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Final

from corosyncctl.cluster.unconfigured import EXAMPLE, NO_FILE, Outline, Unconfigured
from corosyncctl.config_files.edits import settings_of
from corosyncctl.config_files.files import read_text
from corosyncctl.pacemaker.stored_cib import manages_single_node
from corosyncctl.ssh import Ssh, TargetHost
from corosyncctl.tool import Failed
from corosyncd.config import source
from corosyncd.config.addresses import interface_addresses
from corosyncd.config.packaged_example import is_packaged_example

_DIVERTED: Final = f"{source.DEFAULT_FILES[1]}.distrib"
"""Where our Debian package moves the example, on which Corosync may still be running."""
_FIRST_FILE: Final = """
folder=${1%/*}; test -x "$folder" || test ! -e "$folder" || exit
for file; do test ! -e "$file" || { echo "$file"; exec cat "$file"; }; done
"""
"""Prints the name and the text of the first file that exists. It fails if that cannot be known."""


def this_host(config: str, running: Outline | None) -> Unconfigured | None:
    """Return what this host has instead of a configuration. ``running`` describes its daemon, if it has one.

    A named file or instance is always taken as intended, and so is an example on which Pacemaker has been given resources.
    """
    if source.specified(config) or os.environ.get("COROSYNC_INSTANCE"):
        return None
    path = source.choose()[0]
    if running and not os.path.exists(path):
        path = _DIVERTED
    try:
        text = read_text(path)
    except (OSError, Failed):
        return None
    if text is None:
        return None if running else Unconfigured(NO_FILE)
    outline = Outline.of_settings(settings_of(path, text))
    if is_packaged_example(path) or (outline.is_example and outline.addresses.isdisjoint(interface_addresses())):
        return Unconfigured(EXAMPLE, running is not None) if running in (None, outline) and not manages_single_node() else None
    return None


def without_tool(ssh: Ssh, hosts: Iterable[TargetHost], cluster: Outline) -> dict[int, Unconfigured]:
    """Read the default files of hosts that have no corosyncctl, and return those that are not configured for this cluster."""
    found = {}
    for host, reply in ssh.run(dict.fromkeys(hosts, ("sh", "-c", _FIRST_FILE, "sh", *source.DEFAULT_FILES))).items():
        path, _, text = reply.output.partition("\n")
        if not reply.error and (lack := Outline.of_settings(settings_of(path, text)).lacks(cluster) if path else NO_FILE):
            found[host.id] = Unconfigured(lack, may_run=bool(path), has_tool=False)
    return found
