"""Takes the cluster's key and configuration from a node that has been removed."""

from __future__ import annotations

import glob
import os
from pathlib import Path

from corosyncctl.agent.operations import Retired
from corosyncctl.change.inspection import key_file_of
from corosyncctl.config_files.files import read_text, replace_file
from corosyncd.config import source
from corosyncd.config.redaction import Secrets, holds_key
from corosyncd.knet.key import KEY_FILE


def remove_files(config: str) -> Retired:
    """Delete the key, and rename the configuration to FILE.removed. The daemon must have stopped. Raises OSError, Failed.

    The key goes first, because only the configuration tells where it is, and an interrupted run is repeated.
    """
    paths = [Path(path) for path in source.candidates(config) if path and os.path.exists(path)]
    key = Path(key_file_of(source.choose(config)[0]))
    if paths:
        _delete_key_file(key, paths[0].parent)
    has_key = key.exists()
    for path in paths:  # On a packaged example alone, the host would be a quorate cluster.
        _delete_inline_key(path)
        os.replace(path, f"{path}.removed")
    for name in source.candidates(config):  # An earlier run may have renamed it.
        if name and (text := read_text(f"{name}.removed")) is not None:
            has_key |= holds_key(text) or os.path.exists(key_file_of(name, ".removed"))
    return Retired(has_key)


def _delete_key_file(key: Path, folder: Path) -> None:
    """Delete a key file and its versions from a rotation, if it is this node's own.

    A file that is neither the default nor beside the configuration may be on shared storage, and several instances on one host
    may share any. Deleting such a file would keep the remaining nodes from starting.
    """
    own = {folder.resolve(), Path(KEY_FILE).parent.resolve()}
    if key.resolve().parent in own and not os.environ.get("COROSYNC_INSTANCE"):
        for path in (Path(f"{key}.new"), Path(f"{key}.old"), key.resolve()):
            path.unlink(missing_ok=True)


def _delete_inline_key(path: Path) -> None:
    """Remove a configuration's inline key from it and from the backups beside it. A link may lead to a shared file, and stays."""
    for copy in (*path.parent.glob(f"{glob.escape(path.stem)}.*bak"), path):
        text = "" if copy.is_symlink() else read_text(str(copy)) or ""
        if holds_key(text):
            cleaned = Secrets([text], shortest=16).removed_from(text)
            replace_file(str(copy), cleaned.encode(errors="surrogateescape"), backup=False)
