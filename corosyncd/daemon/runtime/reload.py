"""Reloads the configuration of a running node.

Every change is first prepared, which modifies nothing, so any error merely rejects it. All nodes reload together, and would
otherwise all crash together. Sockets are opened next, and closed again on a BindError. What follows only updates state: an error
there is a bug that leaves the change half applied, and crashes the node.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, NamedTuple

from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.ring_parameters import derive
from corosyncd.config.schema import setting_of
from corosyncd.config.totem_keys import totem_settings
from corosyncd.daemon.runtime.transports import TransportControl, announce_links, set_socket_options
from corosyncd.executive.executive import SETTINGS, Executive
from corosyncd.executive.node_list_change import NodeListChange
from corosyncd.executive.reload_plan import compared_keys, plan, refusals
from corosyncd.icmap import runtime_keys
from corosyncd.icmap.values import Value, text, text_of
from corosyncd.knet.key import erase
from corosyncd.log.producer import Channel
from corosyncd.log.settings import Settings, from_keys, without_foreign_files
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.ring import Ring
from corosyncd.transport.datagrams import BindError

if TYPE_CHECKING:
    from corosyncd.executive.key_change import CryptoKeyChange, NewKey


def file_keys(outcome: LoadedConfiguration) -> dict[str, Value]:
    """Return the keys that record what host names resolved to, and which resources the file configured."""
    written = dict(outcome.keys)
    keys = {
        f"{runtime_keys.RESOLVED}{node.node_id}.ring{link}_addr": text(address)
        for node in outcome.nodes
        for link, address in node.links.items()
        if text_of(written.get(f"nodelist.node.{node.position}.ring{link}_addr")) != address
    }
    if resources := [name for name in written if name.startswith("resources.") and setting_of(name)]:
        keys[runtime_keys.FILE_RESOURCES] = text(" ".join(resources))
    return keys


def _reason(error: Exception) -> str:
    return str(error) if isinstance(error, ValueError) else f"{type(error).__name__}: {error}".removesuffix(": ")


class _Logging(NamedTuple):
    settings: Settings
    complaints: list[str]


class _Prepared(NamedTuple):
    """Everything that a reload builds before it changes anything."""

    outcome: LoadedConfiguration
    keys: dict[str, Value]
    """The map's SETTINGS after the reload."""
    logging: _Logging
    parameters: TotemConfig
    new_key: NewKey | None


@dataclass(slots=True)
class Reload:
    """Applies a new configuration atomically."""

    outcome: LoadedConfiguration
    """The configuration in effect."""
    read: Callable[[LoadedConfiguration, Sequence[int], float], LoadedConfiguration | None]
    """Reads the file, given the configuration in effect, the members and the token timeout."""
    node_list: NodeListChange
    ring: Ring
    control: TransportControl
    executive: Executive
    key_change: CryptoKeyChange | None
    """This node's state in a key rotation; None unless the transport is knet."""
    log: Channel
    _prepared: _Prepared | None = None
    """The latest reload, until the executive asks for its settings to be applied."""

    def apply_settings(self, keys: Sequence[tuple[str, Value]]) -> None:
        """Apply this process's settings after a reload, or after a client has changed a key.

        If a client has set unusable logging or ring parameters, an error is logged and the current ones are kept.
        """
        wanted = dict(keys)
        prepared, self._prepared = self._prepared, None
        if prepared is not None and prepared.keys == wanted:
            self._set_logging(prepared.logging)
            self._set_parameters(prepared.parameters, wanted)
            return
        try:
            logging = self._prepare_logging(self.outcome, keys)
        except Exception as error:
            self.log.logger.error("config_invalid", reason=_reason(error))
        else:
            self._set_logging(logging)
        try:
            parameters = self._prepare_parameters(self.outcome, wanted)
        except Exception as error:
            self.log.logger.error("config_invalid", reason=_reason(error))
        else:
            self._set_parameters(parameters, wanted)

    def _prepare_parameters(self, outcome: LoadedConfiguration, keys: dict[str, Value]) -> TotemConfig:
        parameters = derive(totem_settings(keys.items()), outcome.settings["node_count"])
        self.control.check_settings(outcome, keys, parameters.published)
        return parameters

    def _set_parameters(self, parameters: TotemConfig, keys: dict[str, Value]) -> None:
        self.control.apply_settings(self.outcome, keys, parameters.published)
        try:
            set_socket_options(self.control.transport, keys)
        except OSError as error:  # This cannot be tried out beforehand, and the ring works without it.
            self.log.logger.warning("config_warning", reason=f"totem.ip_dscp cannot be applied: {error.strerror}")
        self.ring.set_parameters(parameters)
        self.executive.flow_control.throttle_delay = parameters.token_retransmit / 4
        self.publish()

    @staticmethod
    def _prepare_logging(outcome: LoadedConfiguration, keys: Sequence[tuple[str, Value]]) -> _Logging:
        daemon = outcome.settings
        refused: list[str] = []
        if daemon["system"]["confinement"] == "yes":
            keys, refused = without_foreign_files(keys, outcome.keys, daemon["log_dir"])
        settings, complaints = from_keys(keys, daemon["log_dir"], daemon["state_dir"])
        return _Logging(settings, refused + complaints)

    def _set_logging(self, logging: _Logging) -> None:
        self.log.apply(logging.settings)
        for complaint in logging.complaints:
            self.log.logger.warning("config_warning", reason=complaint)

    def add_addresses(self, outcome: LoadedConfiguration, now: float) -> None:
        """Apply a copy of the current configuration in which more names are resolved. Raises BindError."""
        self.control.set_links(outcome)
        self.node_list.admit(outcome.addresses, now)
        self.outcome = outcome
        running = self.executive.keys.config_map  # Clients may have overridden the file's values.
        self.apply_settings([item for prefix in SETTINGS for item in running.items(prefix)])

    def publish(self) -> None:
        """Update ``runtime.config.`` and the members' addresses from the running ring and transport."""
        owner = self.executive.keys
        keys = self.control.settings_in_force(self.ring.config.published) | file_keys(self.outcome)
        owner.remove([name for name, _ in owner.config_map.items("runtime.config.") if name not in keys])
        owner.publish([*keys.items(), *self.executive.members.set_links(self.outcome.links)])

    def run(self, now: float) -> list[str] | None:
        """Read and apply the file, or return the reasons for rejecting it. None means that it is postponed."""
        try:
            outcome = self.read(self.outcome, self.ring.members, self.ring.config.token)
            if outcome is None:
                self.log.logger.warning("config_warning", subsystem="CFG", reason="the reload is waiting for name lookups")
                return None
            try:
                current = compared_keys(self.executive.keys.config_map.items, dict(outcome.keys))
                if problems := refusals(outcome, current, self.outcome.links, self.ring.members):
                    return problems
                prepared = self._prepare(outcome, current)
            finally:
                erase(outcome.knet_key)
        except Exception as error:
            return [_reason(error)]
        try:
            # A transport opens sockets in only one of these steps: knet for links, udpu for nodes.
            self.control.set_links(outcome)
            self.node_list.replace(outcome.addresses, now)
        except BindError as error:
            return [str(error)]
        self._commit(prepared, now)
        return []

    def _prepare(self, outcome: LoadedConfiguration, current: dict[str, Value]) -> _Prepared:
        # Take only the settings below from the new file. The others need a restart.
        new, settings = outcome.settings, self.outcome.settings.copy()
        settings.update({"totem": new["totem"], "knet": new["knet"], "node_count": new["node_count"], "ip_dscp": new["ip_dscp"]})
        outcome = replace(outcome, settings=settings)
        after = plan(current, dict(outcome.keys)).applied_to(current)
        keys = {name: after[name] for name in sorted(after) if name.startswith(SETTINGS)}
        logging, parameters = self._prepare_logging(outcome, list(keys.items())), self._prepare_parameters(outcome, keys)
        new_key = self.key_change.prepare(self.control.encryption(outcome)) if self.key_change else None
        return _Prepared(outcome, keys, logging, parameters, new_key)

    def _commit(self, prepared: _Prepared, now: float) -> None:
        for warning in prepared.outcome.warnings:
            self.log.logger.warning("config_warning", subsystem="CFG", reason=str(warning))
        self.outcome, self._prepared = prepared.outcome, prepared
        announce_links(self.outcome, self.log.logger)
        self.executive.apply_configuration(self.outcome.keys, now)
        if self.key_change and prepared.new_key:
            self.key_change.load(prepared.new_key)
