"""Definitions shared by ``corosyncctl agent`` and its callers."""

from __future__ import annotations

from typing import Any, Final

PROTOCOL: Final = 1
"""The version of the request format."""
PROXMOX_FILE: Final = "/etc/pve/corosync.conf"
Json = dict[str, Any]
