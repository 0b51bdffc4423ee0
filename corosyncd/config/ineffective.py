"""Warnings about settings that are accepted but ignored or adjusted.

They are never errors, even with ``system.strict``, because Corosync starts with these files.
"""

from __future__ import annotations

from collections.abc import Iterator

from corosyncd.config import knet, schema
from corosyncd.config.document import Document
from corosyncd.config.ring_parameters import derive
from corosyncd.config.setting import OnReload
from corosyncd.config.settings import DaemonSettings


def check(document: Document, settings: DaemonSettings) -> None:
    """Warn once about each ineffective setting. ``settings`` must come from a document without errors."""
    reported = {problem.key for problem in document.problems.warnings}
    for key, reason in (*_declared(document, settings["transport"]), *_overridden(document, settings)):
        if key in document.values and key not in reported:
            reported.add(key)
            document.warning(key, f"this setting has no effect: {reason}")
    for key, used in _effective_numbers(settings).items():
        written = document.number(key)
        if written and written != used and key not in reported:
            document.warning(key, f"{written} is outside the usable range; using {used or 'the default'}", found=str(written))


def _declared(document: Document, transport: str) -> Iterator[tuple[str, str]]:
    for key in document.values:
        setting = schema.setting_of(key)
        if setting is None:
            continue
        if setting.on_reload is OnReload.IGNORED and setting.note:
            yield key, setting.note
        elif transport not in setting.transports:
            yield key, f"it applies to the {' and '.join(setting.transports)} transport, not to {transport}"


def _overridden(document: Document, settings: DaemonSettings) -> Iterator[tuple[str, str]]:
    """Yield each key that other settings make irrelevant, with the reason, whether or not the file sets it."""
    if knet.encryption(document)[1] == "none":
        yield "totem.key", "encryption is off"
    elif "totem.keyfile" in document.values:
        yield "totem.key", "keyfile takes precedence"
    if "totem.knet_compression_model" not in document.values:
        for key in ("totem.knet_compression_level", "totem.knet_compression_threshold"):
            yield key, "knet_compression_model is not set"
    if document.number("totem.knet_mtu"):
        yield "totem.knet_pmtud_interval", "knet_mtu disables path MTU discovery"
    if document.text_or_default("totem.link_mode") != "passive":
        for link in document.links:
            yield f"totem.interface.{link}.knet_link_priority", "link_mode is not passive"
    if not document.number("totem.heartbeat_failures_allowed"):
        yield "totem.max_network_delay", "heartbeat_failures_allowed is not set"
    elif not derive(settings["totem"], settings["node_count"]).heartbeat:
        yield "totem.heartbeat_failures_allowed", "the token timeout would expire before the heartbeat timeout"
    if document.text("totem.early_gather_wait") == "no" and document.text("totem.fast_failover", "") == "yes":
        yield "totem.fast_failover", "early_gather_wait is off"
    if not settings["totem"]["quarantine"]:
        yield "totem.quarantine_hold", "the quarantine is off"
    if not settings["quorum_provider"]:
        yield from ((key, "quorum.provider is not set") for key in document.values if key.startswith("quorum."))
    for option, suffix in (("last_man_standing", "window"), ("auto_tie_breaker", "node")):
        if not document.number(f"quorum.{option}"):
            yield f"quorum.{option}_{suffix}", f"{option} is off"
    if "quorum.device.model" not in document.values:
        yield "quorum.device.votes", "quorum.device.model is not set"


def _effective_numbers(settings: DaemonSettings) -> dict[str, int]:
    published = derive(settings["totem"], settings["node_count"]).published
    # Omit the token timeout, which differs from the configured value by design: it grows with the nodelist.
    numbers = {f"totem.{name}": value for name, value in published.items() if name != "token"}
    if settings["knet"] is not None:
        numbers |= {f"totem.knet_{name}": settings["knet"][name] for name in ("mtu", "compression_level")}
        for link, values in settings["knet"]["links"].items():
            numbers |= {f"totem.interface.{link}.{name}": value for name, value in values.items()}
    return numbers
