"""The files outside the CIB that a host needs to run a cluster's resources. A named instance of the daemon has none.

Pacemaker's key authenticates a node to Pacemaker Remote nodes, guest nodes and bundles. A node with another key fails to take
their connections over, and so fences them. Debian's package generates a different one on each host.
"""

from __future__ import annotations

import base64
import glob
import grp
import hashlib
import os
import pwd
import re
import stat
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from corosyncctl.tool import Failed
from corosyncd.sbd_settings import FILES as SBD_FILES

KEY_FILE: Final = Path("/etc/pacemaker/authkey")
_ENVIRONMENT_FILES: Final = ("/etc/default/pacemaker", "/etc/sysconfig/pacemaker", "/etc/conf.d/pacemaker")
OTHER_FILES: Final = (
    *_ENVIRONMENT_FILES,
    *map(str, SBD_FILES),
    *("/etc/systemd/system/sbd.service.d/*", "/etc/modules-load.d/watchdog.conf", "/etc/dlm/dlm.conf", "/etc/booth/*"),
    *("/etc/drbd.conf", "/etc/drbd.d/*", "/etc/lvm/lvm.conf", "/etc/multipath.conf", "/etc/sysconfig/nfs"),
    *("/etc/ctdb/nodes", "/etc/samba/smb.conf", "/etc/ha.d/ldirectord.cf"),
    *("/etc/crm/crm.conf", "/etc/crm/profiles.yml", "/etc/csync2/csync2.cfg", "/etc/csync2/key_hagroup"),
    *("/var/lib/pcsd/known-hosts", "/var/lib/pcsd/pcs_settings.conf", "/var/lib/pcsd/disaster-recovery"),
    "/var/lib/pacemaker/lrm/secrets/*/*",
)
"""Patterns for what else "pcs cluster node add" or "crm cluster join" copies, and for the files of DLM and cibsecret."""


@dataclass(frozen=True)
class PacemakerFiles:
    """The SHA-256 of each file that exists and can be read."""

    key: str | None = None
    others: Mapping[str, str] = field(default_factory=dict)
    """The files that no command copies, by path."""


@dataclass(frozen=True)
class Key:
    """Pacemaker's key. The owner is given by name, since the ids differ between hosts."""

    data: str = field(repr=False)
    """The content, in base64."""
    user: str
    group: str
    mode: int

    def owner(self) -> tuple[int, int] | None:
        """Return the user's and the group's ids on this host; None if either is unknown, as before Pacemaker is installed."""
        try:
            return pwd.getpwnam(self.user).pw_uid, grp.getgrnam(self.group).gr_gid
        except KeyError:
            return None


def read() -> PacemakerFiles:
    """Return what this host has."""
    if os.environ.get("COROSYNC_INSTANCE"):
        return PacemakerFiles()
    paths = [*(path for pattern in OTHER_FILES for path in glob.glob(pattern)), *relocated_keys()]
    return PacemakerFiles(_digest(KEY_FILE), {path: digest for path in sorted(paths) if (digest := _digest(Path(path)))})


def relocated_keys() -> Iterator[str]:
    """Yield the key files that Pacemaker is told to use instead. They may be on shared storage, and so are only reported."""
    for file in _ENVIRONMENT_FILES:
        with suppress(OSError):
            found = re.findall(
                r"""(?m)^\s*(?:export\s+)?PCMK_authkey_location=["']?([^"'\s]+)""", Path(file).read_text("latin-1")
            )
            yield from (path for path in found if Path(path) != KEY_FILE)


def _digest(path: Path) -> str | None:
    with suppress(OSError):
        if path.is_file():
            return hashlib.sha256(path.read_bytes()).hexdigest()
    return None


def read_key() -> Key:
    """Return this host's key. Raises OSError, Failed."""
    data = base64.b64encode(KEY_FILE.read_bytes()).decode()
    try:
        return Key(data, KEY_FILE.owner(), KEY_FILE.group(), stat.S_IMODE(KEY_FILE.stat().st_mode))
    except KeyError:
        raise Failed(f"the owner or group of {KEY_FILE} no longer exists; correct that, or delete the file") from None


def delete_key(copies: Collection[str]) -> None:
    """Delete the key, provided that its digest is among ``copies``. Raises OSError, Failed."""
    if (digest := read().key) is None:
        return
    if digest not in copies:
        raise Failed(f"{KEY_FILE} was changed by someone else in the meantime")
    KEY_FILE.unlink()  # The target of a link may be shared.
