"""``corosyncctl reload --dry-run``: shows what a reload would change on this node."""

from __future__ import annotations

from corosyncctl.cluster.reload_preview import KEY, Change, DryRun, differences, predict
from corosyncd.config.load import load
from libcfg import Cfg

# Earlier releases defined all these names in this module.
__all__ = ["KEY", "Change", "DryRun", "differences", "dry_run", "predict"]


def dry_run(path: str = "") -> DryRun:
    """Compare a file (default: the one that a daemon without ``-c`` reads) with the running daemon. Raises CorosyncError."""
    with Cfg() as cfg:
        own = cfg.local_nodeid()
    return predict(load(path, hint=str(own)))
