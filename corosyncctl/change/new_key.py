"""Generates a key file."""

import os
from pathlib import Path
from typing import Final

from corosyncctl.config_files.files import sync_directory

KEY_BYTES: Final = 256


def write_key(path: Path, *, replace: bool = False) -> bool:
    """Write a new key atomically. It is never readable by anyone but the file's owner.

    Return False if the file exists and ``replace`` is not set. Raises OSError.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o400)
    try:
        with open(descriptor, "wb") as file:
            file.write(os.urandom(KEY_BYTES))
            file.flush()
            os.fsync(descriptor)
        if replace:
            os.replace(temporary, path)
        else:
            os.link(temporary, path)
    except FileExistsError:
        return False
    finally:
        temporary.unlink(missing_ok=True)
    sync_directory(path.parent)
    return True
