"""The files of an agent's ``write`` request, each with the digest of the content that it may replace."""

from __future__ import annotations

import base64
import hashlib
import os
from collections.abc import Mapping
from typing import Final

from corosyncctl.agent.operations import Upload
from corosyncctl.agent.state import State
from corosyncctl.config_files.files import PRIVATE
from corosyncd.config.load import USERS_DIRECTORY
from corosyncd.config.redaction import holds_key

ADDED_MARK: Final = ".corosyncctl.added"
"""An empty file beside the configuration, from ``node add`` until ``start``. Unlike Pacemaker, DLM leaves no trace of a start."""


def uploads(
    state: State, planned: Mapping[str, str], key: bytes | None, users: Mapping[str, str], *, private: bool, is_added: bool
) -> dict[str, Upload]:
    """Return the files that a host needs, by path, in installation order, which has the changed configuration last.

    The configuration is closed to other users if ``private`` is set, or if it gains an inline key.
    """
    files, folder = {}, os.path.dirname(next(iter(planned)))
    if is_added:
        files[os.path.join(folder, ADDED_MARK)] = _upload(b"", None)
    for name, text in users.items():
        path = os.path.join(folder, USERS_DIRECTORY, name)
        files[path] = _upload(text.encode(errors="surrogateescape"), _digest(state.users.get(name)))
    if key is not None:
        files[state.key_file] = _upload(key, state.key_digest, 0o400)
    for path, text in planned.items():
        old = state.files.get(path)
        if text != old:
            is_secret = private or (holds_key(text) and not holds_key(old or ""))
            files[path] = _upload(text.encode(errors="surrogateescape"), _digest(old), PRIVATE if is_secret else None)
    return files


def _digest(text: str | None) -> str | None:
    return None if text is None else hashlib.sha256(text.encode(errors="surrogateescape")).hexdigest()


def _upload(data: bytes, previous: str | None, mode: int | None = None) -> Upload:
    return Upload(base64.b64encode(data).decode(), previous, mode)
