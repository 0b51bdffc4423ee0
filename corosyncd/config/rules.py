"""Validation that involves several keys or the host: transport, encryption, timers, links and files.

Conflicting quorum options are instead detected when the quorum engine starts, and result in exit status 20.

Source: docs/protocol/configuration.md §3.2, §4, §13 and §14.
"""

from __future__ import annotations

import ctypes
import errno
import os
import re
from collections.abc import Mapping

from corosyncd.config import knet, ring_parameters, totem_keys
from corosyncd.config.addresses import is_numeric
from corosyncd.config.document import Document
from corosyncd.config.problems import STATUS_STATE_DIRECTORY
from corosyncd.config.reader import quoted

FLAGS = ("block_unlisted_ips", "cancel_token_hold_on_retransmit", "extensions", *ring_parameters.EXTENSIONS)
"""The flags that are yes or no in the file but 0 or 1 at run time."""

# Extracts the setting's name from a range error of ``ring_parameters.derive``. Its other errors concern the token timeout.
_SETTING = re.compile(r"The (.*?)(?: timeout)? parameter .* (?:less than|between) ")
WATCHDOG_SECONDS = (2, 120)
_MISSING = "does not exist"


def totem_settings(document: Document) -> dict[str, int]:
    """Return the totem settings as input for ``ring_parameters.derive``. Unset numbers are omitted, and flags are 0 or 1."""
    # Unlike the map, a file may have any word for "no".
    settings = totem_keys.totem_settings(item for item in document.values.items() if item[0].removeprefix("totem.") not in FLAGS)
    for name in FLAGS:
        if name not in ring_parameters.EXTENSIONS or f"totem.{name}" in document.values:
            settings[name] = int(document.text_or_default(f"totem.{name}") == "yes")
    if knet.used(document):
        settings.setdefault("netmtu", ring_parameters.MAXIMUM_NETMTU)  # knet fragments large frames itself.
    return settings | ring_parameters.extension_flags(settings)


def check(document: Document, node_count: int) -> None:
    """Apply all rules that do not depend on the host."""
    _check_totem(document)
    _check_encryption(document)
    check_timers(document, totem_settings(document), node_count)
    _check_links(document)
    _check_quorum(document)
    _warn(document)


def _check_totem(document: Document) -> None:
    if document.number("totem.version") != 2 and not document.problems.refused("totem.version"):
        message = "the configuration version is missing; add 'version: 2' to the totem section"
        document.error("totem.version", message, "2")


def _check_encryption(document: Document) -> None:
    """Validate the encryption settings. Only knet can encrypt, so they are errors with any other transport."""
    if knet.used(document):
        knet.check(document)
        return
    if document.problems.refused("totem.transport"):
        return
    chosen = zip(("totem.crypto_cipher", "totem.crypto_hash"), knet.encryption(document), strict=True)
    wanted = [key if key in document.values else "totem.secauth" for key, value in chosen if value != "none"]
    for key in wanted[:1]:
        document.error(key, "crypto_cipher and crypto_hash work with the knet transport only; remove the setting", "none")


def check_timers(document: Document, settings: Mapping[str, int], node_count: int) -> None:
    """Validate the ring's timers. Each invalid value is reported and replaced by its default, so that checking can continue."""
    remaining = dict(settings)
    for _ in range(len(remaining) + 1):
        try:
            ring_parameters.derive(remaining, node_count)
            return
        except ValueError as error:
            text = str(error)
        setting = _SETTING.match(text)
        name = setting[1].replace("token hold", "hold").replace(" ", "_") if setting else "token"
        if "Not appropriate" in text and name not in remaining:
            name = "token_retransmits_before_loss_const"
        advice = f"correct {name}, or omit it to use the default"
        if name == "token":
            advice = "raise token, or omit it to use the default of 3000 ms"
        corrected = "must be between" in text and name in ("netmtu", "window_size")
        document.error(f"totem.{name}", f"{text.rstrip('.')}; {advice}", upstream_accepts=corrected)
        if remaining.pop(name, None) is None:
            return
        document.values.pop(f"totem.{name}", None)


def _check_links(document: Document) -> None:
    """Reject ``totem.interface`` keys that the transport does not support, and a non-numeric ``bindnetaddr``."""
    transport = document.text_or_default("totem.transport")
    for link in sorted(document.links):
        prefix = f"totem.interface.{link}."
        if transport != "knet" and document.number(prefix + "knet_link_priority", 1) != 1:
            message = "links have priorities with the knet transport only; remove this key"
            document.error(prefix + "knet_link_priority", message, "1")
        if transport != "udp" and document.number(prefix + "ttl", 1) != 1:
            document.error(prefix + "ttl", "only the transport udp has a ttl; remove this key", "1")
        address = document.text(prefix + "bindnetaddr")
        if address and not is_numeric(address) and not document.is_corosync_conf:
            message = f"{quoted(address)} is not a numeric address; remove this key, the nodelist has the addresses"
            document.error(prefix + "bindnetaddr", message, "a numeric address")


def _check_quorum(document: Document) -> None:
    """Report settings that would allow two partitions to be quorate at the same time."""
    nodes = len(document.nodes)
    if document.number("quorum.two_node") and nodes > 2:
        message = (
            f"two_node is for clusters of two nodes, and this one has {nodes}: each partition would continue alone; remove "
            "two_node"
        )
        tie_breaker = document.number("quorum.auto_tie_breaker") > 0  # auto_tie_breaker overrides two_node.
        document.error("quorum.two_node", message, "0", upstream_accepts=tie_breaker)
    if "quorum.provider" not in document.values and nodes > 1 and not document.problems.errors:
        message = "every partition of a split cluster has quorum; add 'provider: corosync_votequorum' to the quorum section"
        document.warning("quorum.provider", message)
    if expects_too_few_votes(document):
        message = f"the nodes have {_votes(document)} votes, so two partitions can have quorum; remove expected_votes"
        document.warning("quorum.expected_votes", message, found=str(document.number("quorum.expected_votes")))


def expects_too_few_votes(document: Document) -> bool:
    """Return whether ``quorum.expected_votes`` is low enough for two partitions to be quorate."""
    expected = document.number("quorum.expected_votes")
    return expected > 0 and 2 * (expected // 2 + 1) <= _votes(document)


def _votes(document: Document) -> int:
    return sum(node.fields.number("quorum_votes", 1) for node in document.nodes)


def _warn(document: Document) -> None:
    """Warn about settings that are valid but misleading."""
    for link in sorted(document.links):
        key = f"totem.interface.{link}.bindnetaddr"
        if key in document.values and document.nodes:
            document.warning(key, "the nodelist's address is used instead; remove bindnetaddr", found=document.text(key))
    low, high = WATCHDOG_SECONDS
    seconds = document.number("resources.watchdog_timeout", low)
    if not low <= seconds <= high:
        message = f"{seconds} is outside {low} to {high} seconds; 6 is used"
        document.warning("resources.watchdog_timeout", message, found=str(seconds))
    if nozzle := next((key for key in document.values if key.startswith("nozzle.")), None):
        document.warning(nozzle, "corosyncd does not support nozzle devices; the section is ignored")
    if document.text("logging.to_logfile") in ("yes", "on") and not document.text("logging.logfile"):
        document.warning("logging.to_logfile", "there is no logging.logfile, so nothing is written to a file")


def check_files(document: Document, state_directory: str) -> None:
    """Check that the daemon can write to its state directory and its log files."""
    reason = _directory_fault(state_directory)
    if reason:
        place = document.place("system.state_dir")
        message = (
            f"the state directory {state_directory} cannot be used: {reason}; {_remedy(reason, 'create it')}, or specify another"
        )
        document.problems.error(place, "system.state_dir", message, found=state_directory, status=STATUS_STATE_DIRECTORY)
    directory = document.text("system.log_dir")
    for key in list(document.places):
        if key.startswith("logging.") and key.endswith(".logfile") and not key.startswith("logging.logging_daemon."):
            path = os.path.join(directory, document.text(key))
            reason = _log_file_fault(path)
            if reason:
                remedy = _remedy(reason, "create its directory")
                message = f"the log file {path} cannot be opened: {reason}; {remedy}, or specify another file"
                document.error(key, message, "a file that can be written", found=path)


def _remedy(reason: str, if_missing: str) -> str:
    return if_missing if reason.endswith(_MISSING) else "correct that"


def _write_fault(path: str, mode: int = os.W_OK) -> str:
    """Return why the kernel would refuse to write to a path, or "" if it would not. ``os.access`` hides the reason."""
    if os.access(path, mode) or ctypes.CDLL(None, use_errno=True).access(os.fsencode(path), mode) == 0:
        return ""
    number = ctypes.get_errno()
    return {errno.ENOENT: f"it {_MISSING}", errno.EACCES: "it is not writable by this user"}.get(number, os.strerror(number))


def _directory_fault(path: str) -> str:
    """Return why a directory is unusable, or "" if it is usable."""
    if os.path.exists(path) and not os.path.isdir(path):
        return "it is not a directory"
    return _write_fault(path, os.W_OK | os.X_OK)


def _log_file_fault(path: str) -> str:
    """Return why a log file cannot be opened for appending, or "" if it can. This does not create the file."""
    if not path:
        return "it has no name"
    if os.path.isdir(path):
        return "it is a directory"
    if os.path.exists(path):
        return _write_fault(path)
    return _directory_fault(os.path.dirname(path) or ".").replace("it ", "its directory ", 1)
