"""``corosyncctl agent``: this host's part of a cluster-wide command, which runs it over ssh.

It reads one JSON object from standard input and prints one. Every operation is idempotent. A stalled host may run an operation
long after the command has given up, so operations that change anything verify the cluster lock. A write also verifies the file's
previous content.
"""

from __future__ import annotations

import argparse
import base64
import hashlib
import json
import os
import signal
import sys
import tempfile
from collections.abc import Callable
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Final

from coroipc.errors import LibraryError, TimedOut
from corosyncctl.change import service
from corosyncctl.change.editor import editor
from corosyncctl.change.edits import TOTEM, settings_of
from corosyncctl.change.files import digest, read_text, replace_file
from corosyncctl.change.lock import fenced, lock_folder
from corosyncctl.change.protocol import PROTOCOL, PROXMOX_FILE, Json
from corosyncctl.cluster import programs
from corosyncctl.cluster.in_force import quorum_contradiction
from corosyncctl.cluster.prediction import voting_values
from corosyncctl.cluster.reload import reload_cluster
from corosyncctl.cluster.reload_preview import PREDICT_SECONDS, predict
from corosyncctl.cluster.snapshot import ANSWER_SECONDS, Hung, Snapshot, take, take_probed, time_limit
from corosyncctl.device import node as device
from corosyncctl.tool import Failed, retry_while_busy
from corosyncd.config import source
from corosyncd.config.addresses import is_elsewhere
from corosyncd.config.load import USERS_DIRECTORY, load
from corosyncd.knet.key import KEY_FILE
from libcmap import Cmap, ValueType

LARGEST_REQUEST: Final = 64 << 20
"""The size limit in bytes. It fits two configurations of the maximum size, with every character escaped."""
BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
READ_ONLY: Final = frozenset(("inspect", "check", "key", "report", "device-inspect", "device-export"))
"""The operations that need no lock."""


def add_agent(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``agent``."""
    parser.add_argument("operation", choices=_OPERATIONS, metavar="OPERATION", help=", ".join(_OPERATIONS))
    parser.add_argument("-c", "--config", default="", metavar="FILE", help="configuration file (default: the daemon's)")
    parser.set_defaults(run=agent)


def agent(options: argparse.Namespace) -> int:
    """Run one operation to completion, even if the caller disconnects."""
    # Use a no-op handler, because a daemon started from here would inherit SIG_IGN.
    signal.signal(signal.SIGHUP, lambda _number, _frame: None)
    try:
        request = json.loads(sys.stdin.buffer.read(LARGEST_REQUEST))
        if request["protocol"] != PROTOCOL:
            raise Failed("this host's corosyncctl is of an incompatible version")
    except (ValueError, KeyError, TypeError):
        raise Failed("expected a request from another corosyncctl on standard input") from None
    lock = request.get("lock") or {"folder": lock_folder(options.config)}
    with nullcontext() if options.operation in READ_ONLY else fenced(**lock):
        # Retry here, because a retry by main() would find standard input already consumed.
        reply = retry_while_busy(lambda: _OPERATIONS[options.operation](options.config, request), 10)
    print(json.dumps(reply))
    return 0


def _daemon(probe: bool = False) -> tuple[str, Snapshot | None]:
    try:
        return "running", take_probed() if probe else take()
    except LibraryError:
        return "stopped", None
    except (Hung, TimedOut):
        return "hung", None


def _key_file(config: str) -> str:
    path = source.choose(config)[0]
    with suppress(Failed):
        return editor(path, read_text(path) or "").get(TOTEM, "keyfile") or KEY_FILE
    return KEY_FILE


def _default_file(config: str) -> str:
    """Return the path at which to create a configuration on this host."""
    path = source.choose(config)[0]
    if config or (service.has_corosyncd() and not (path in source.DEFAULT_FILES and programs.needing_corosync_conf())):
        return path
    return source.DEFAULT_FILES[1]


def _inspect(config: str, request: Json) -> Json:
    daemon, snapshot = _daemon(request.get("probe", False))
    paths = [path for path in source.choose(config) if path]
    loaded = load(config, hint=str(snapshot.node) if snapshot else "")
    pending = None
    if snapshot and request.get("compare", True):
        with time_limit(PREDICT_SECONDS):
            pending = predict(loaded, try_ports=False)
    key_file = request.get("key_file") or _key_file(config)
    return {
        "version": service.version(snapshot),
        "daemon": daemon,
        "snapshot": snapshot and snapshot.as_json(),
        "node": snapshot.node if snapshot else loaded.local and loaded.local.node_id,
        "files": {path: text for path in paths if (text := read_text(path)) is not None},
        "default_file": _default_file(config),
        "errors": [str(each) for each in loaded.errors],
        "pending": [*pending.refused, *(each.name for each in pending.at_once)] if pending else [],
        "needs_restart": [each.name for each in pending.after_restart] if pending else [],
        "key_file": key_file,
        "key_digest": digest(key_file),
        "proxmox": os.path.exists(PROXMOX_FILE),
        "needing_corosync_conf": programs.needing_corosync_conf(),
    } | (_details(paths, running=snapshot is not None) if request.get("details") else {})


def _details(paths: list[str], *, running: bool) -> Json:
    """Return the additional state that a cluster change needs."""
    details: Json = {
        "previous_files": {path: text for path in paths if (text := read_text(f"{os.path.realpath(path)}.bak")) is not None},
        "users": _users(paths[0]),
    }
    if running:
        with time_limit(PREDICT_SECONDS), Cmap() as cmap:
            details["voting"] = voting_values(cmap)
    return details


def _users(path: str) -> dict[str, str]:
    files = Path(path).absolute().parent.glob(f"{USERS_DIRECTORY}/*")
    return {file.name: read_text(str(file)) or "" for file in files if file.is_file() and os.access(file, os.R_OK)}


def _check(config: str, request: Json) -> Json:
    """Validate files as this host's daemon would, without installing them. The key and ``users`` need not be installed yet."""
    _, snapshot = _daemon()
    path, text = next(iter(request["files"].items()))
    with tempfile.TemporaryDirectory() as folder:
        for name, content in (_users(path) | request.get("users", {})).items():
            replace_file(f"{folder}/{USERS_DIRECTORY}/{Path(name).name}", content.encode(errors="surrogateescape"), backup=False)
        if request["new_key"]:
            replace_file(f"{folder}/key", os.urandom(256), 0o400)
            file = editor(path, text)
            file.put(TOTEM, "keyfile", f"{folder}/key")
            text = file.text
        copy = Path(folder, Path(path).name)
        copy.write_bytes(text.encode(errors="surrogateescape"))
        loaded = load(str(copy), hint=str(snapshot.node) if snapshot else "")
    errors, warnings = (
        [str(each).replace(folder, os.path.dirname(path) or ".") for each in found] for found in (loaded.errors, loaded.warnings)
    )
    if errors or loaded.local is None:
        return {"errors": errors}
    errors += filter(None, [quorum_contradiction(loaded)])
    if loaded.local.node_id != request["node"]:
        errors.append(f"this host would run as node {loaded.local.node_id}, not {request['node']}; check its name and addresses")
    errors += [f"this host does not have the address {each}" for each in loaded.local.links.values() if is_elsewhere(each)]
    keys = dict(loaded.keys)
    votes = {node.node_id: keys.get(f"nodelist.node.{node.position}.quorum_votes") for node in loaded.nodes}
    reply: Json = {
        "links": {node.node_id: list(node.links) for node in loaded.nodes},
        "votes": {node: value.python() if value else 1 for node, value in votes.items()},
        "warnings": warnings,
        "addresses": {node.node_id: list(node.links.values()) for node in loaded.nodes},
        "network": f"{BOOT_ID.read_text().strip()} {os.readlink('/proc/self/ns/net')}",
    }
    if snapshot and not errors:
        with time_limit(PREDICT_SECONDS):
            predicted = predict(loaded)
        errors += predicted.refused
        reply["consequences"] = {each.label: [each.before, each.after] for each in predicted.consequences}
        reply["needs_restart"] = [each.name for each in predicted.after_restart]
    return reply | {"errors": errors}


def _write(_config: str, request: Json) -> Json:
    """Install files in the given order. Each has ``data``, the digest of its ``previous`` content, and an optional ``mode``.

    Then rename the ``superseded`` files to FILE.bak.
    """
    files = {path: base64.b64decode(each["data"]) for path, each in request["files"].items()}
    todo = {path: data for path, data in files.items() if digest(path) != hashlib.sha256(data).hexdigest()}
    for path in todo:
        if digest(path) != request["files"][path]["previous"]:
            raise Failed(f"{path} was changed by someone else in the meantime")
    for path, data in todo.items():
        backup = request.get("backup", True) and Path(path).parent.name != USERS_DIRECTORY
        replace_file(path, data, request["files"][path].get("mode"), backup=backup)
    for path in request.get("superseded", ()):
        with suppress(FileNotFoundError):
            os.replace(path, f"{path}.bak")
    return {}


def _stand_alone(_config: str, request: Json) -> Json:
    """Set two_node to the request's ``on`` value in this daemon only, until the next reload."""
    with time_limit(ANSWER_SECONDS), Cmap() as cmap:
        cmap.set("quorum.two_node", int(request["on"]), ValueType.UINT8)
    return {}


def _key(_config: str, request: Json) -> Json:
    return {"data": base64.b64encode(Path(request["key_file"]).read_bytes()).decode()}


def _reload(_config: str, _request: Json) -> Json:
    return {"failed": [f"{each.name}: {each.status}: {each.detail}" for each in reload_cluster() if each.failed]}


def _start(config: str, _request: Json) -> Json:
    return {"how": service.start(config, running=_daemon()[0] != "stopped")}


def _retire(config: str, _request: Json) -> Json:
    """Stop the daemon permanently, since with its old nodelist it would form a cluster of its own."""
    service.stop()
    if "quorum.device.net.host" in settings_of(file := source.choose(config)[0], read_text(file) or ""):
        device.stop(forget=True)
    for path in filter(None, source.choose(config)):
        with suppress(FileNotFoundError):
            os.replace(path, f"{path}.removed")
    return {}


def _report(config: str, _request: Json) -> Json:
    from corosyncctl.diagnose.bundle import collect

    return {"files": collect(config)}


_OPERATIONS: Final[dict[str, Callable[[str, Json], Json]]] = {
    "inspect": _inspect,
    "check": _check,
    "write": _write,
    "key": _key,
    "reload": _reload,
    "start": _start,
    "stand-alone": _stand_alone,
    "retire": _retire,
    "report": _report,
    **device.OPERATIONS,
}
