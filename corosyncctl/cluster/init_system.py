"""Queries and controls this host's services, under systemd or OpenRC.

Every function raises NoReply if a query times out, since that does not show that the init system or a service is absent.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterable, Sequence
from functools import cache
from typing import Final

from corosyncctl.cluster import units
from corosyncctl.cluster.programs import RUN_SECONDS, NoReply, brief, reply_of, run
from corosyncctl.tool import Failed

QUERY_SECONDS: Final = 20.0
_INACTIVE: Final = ("inactive", "failed", "unknown")


def _ask(command: list[str]) -> str:
    return reply_of(command, QUERY_SECONDS)


def _systemctl(*arguments: str) -> str:
    return _ask(["systemctl", *arguments]).strip()


def _openrc(*command: str) -> tuple[int, str]:
    status, output = run(*command)
    if status == -1 and shutil.which(command[0]):
        raise NoReply(f"{' '.join(command)} did not finish within {RUN_SECONDS:g} s; try again")
    return status, output


@cache
def _is_systemd() -> bool:
    return bool(_systemctl("is-active", "corosync"))  # It prints nothing unless systemd is running.


def is_running() -> bool:
    """Return whether the host has a supported init system."""
    return _is_systemd() or shutil.which("rc-service") is not None


def has(service: str) -> bool:
    """Return whether the init system can run a service."""
    if _is_systemd():
        return any(unit.get("LoadState") != "not-found" for unit in units.show([f"{service}.service"], "LoadState", ask=_ask))
    return _openrc("rc-service", "--exists", service)[0] == 0


def is_active(service: str) -> bool:
    """Return whether a service is running, starting or stopping."""
    if _is_systemd():
        return _systemctl("is-active", service) not in _INACTIVE
    return bool(re.search(r"status: (started|starting|stopping)", _openrc("rc-service", service, "status")[1]))


def active(services: Sequence[str]) -> list[str]:
    """Return those of the services that are active, with one query if the init system answers for all of them."""
    states = _systemctl("is-active", *services).split() if _is_systemd() else []
    if len(states) != len(services):
        return list(filter(is_active, services))
    return [service for service, state in zip(services, states, strict=True) if state not in _INACTIVE]


def is_enabled(service: str) -> bool | None:
    """Return whether a service starts at boot; None if that is not known, or the service does not exist."""
    if _is_systemd():
        return {"enabled": True, "disabled": False}.get(_systemctl("is-enabled", service))
    status, output = _openrc("rc-update", "show")
    if status:
        return None
    if service in (line.partition("|")[0].strip() for line in output.splitlines()):
        return True
    return False if has(service) else None


def is_masked(service: str) -> bool:
    """Return whether the administrator has forbidden systemd to start a service, which need not be installed."""
    return _is_systemd() and _systemctl("is-enabled", service).startswith("masked")


def is_left_stopped(service: str, seconds: float = QUERY_SECONDS) -> bool:
    """Return whether a service is neither active, nor masked, nor waiting for its turn to start, as it does during a boot."""
    properties = ("ActiveState", "LoadState", "Job")
    for unit in units.show([f"{service}.service"], *properties, ask=lambda command: reply_of(command, seconds)):
        return unit.get("ActiveState") in _INACTIVE and unit.get("LoadState") != "masked" and not unit.get("Job")
    return not is_active(service) and not is_masked(service)


def dependents(services: Iterable[str]) -> list[str]:
    """Return the other services that systemd stops together with these."""
    found = units.show([f"{name}.service" for name in services], "RequiredBy", "BoundBy", "ConsistsOf", ask=_ask)
    names = {name for unit in found for value in unit.values() for name in value.split()}
    return sorted(name.removesuffix(".service") for name in names if name.endswith(".service"))


def start(service: str, seconds: float = RUN_SECONDS) -> None:
    """Start a service, and wait for the init system's result. Raises Failed."""
    if _is_systemd():
        _systemctl("reset-failed", service)  # Earlier failures must not count towards its start limit.
    _control("start", service, seconds)


def stop(service: str, seconds: float = RUN_SECONDS) -> None:
    """Stop a service, and wait for the init system's result. Raises Failed."""
    _control("stop", service, seconds)
    if _is_systemd():
        _systemctl("reset-failed", service)  # corosync-qdevice exits with 1 if the signal reaches its worker first.


def enable(service: str, enabled: bool) -> None:
    """Set whether a service starts at boot. Raises Failed."""
    if _is_systemd():
        _control("enable" if enabled else "disable", service, RUN_SECONDS)
    elif (done := run("rc-update", "add" if enabled else "del", service))[0]:
        raise Failed(f"rc-update failed for {service}: {' '.join(done[1].split())}")


def start_and_enable(service: str) -> bool:
    """Start a service now and at boot. Return False if there is no init system to do so. Raises Failed."""
    if not is_running():  # Containers may have a systemctl that starts services without systemd.
        return run("systemctl", "enable", "--now", service)[0] == 0
    enable(service, True)
    start(service)
    return True


def retire(service: str) -> None:
    """Stop a service, and keep it from starting at boot. Raises Failed."""
    if is_enabled(service):
        enable(service, False)
    if is_active(service):
        stop(service)


def _control(verb: str, service: str, seconds: float) -> None:
    command = ("systemctl", verb, service) if _is_systemd() else ("rc-service", service, verb)
    status, output = run(*command, seconds=seconds)
    if status:
        log = f"journalctl -u {service}" if _is_systemd() else "its log"
        raise Failed(f"could not {verb} {service}; see {log}: {brief(output)}")
