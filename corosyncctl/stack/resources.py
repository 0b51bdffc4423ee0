"""Compares Pacemaker's resources with those that ran when a command began."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from corosyncctl.guard.facts import Failure, Pacemaker, Role
from corosyncctl.guard.pacemaker import lost
from corosyncctl.ssh import TargetHost
from corosyncctl.tool import Failed, listed

GRACE_SECONDS: Final = 90.0
"""How long an idle Pacemaker may lack a resource, or a place for it. A monitor can still set an attribute that it needs."""

Views = Mapping[TargetHost, Pacemaker]
"""The views of the hosts that are online in Pacemaker, those of the main partition first."""


class Lost(Failed):
    """A resource no longer runs, or has nowhere to go."""


class Resources:
    """The resources, failed actions and fences that a command has found."""

    def __init__(self, views: Views, hosts: Iterable[TargetHost]) -> None:
        """Note the history so far. Only a fence of one of the ``hosts`` that has not already failed is the command's concern."""
        self.expected: Sequence[Role] | None = None
        """The roles to preserve; None until ``expect`` is called."""
        self.upgraded: set[int] = set()
        """The nodes on which the administrator's command has run."""
        self._failures = {failure for view in views.values() for failure in view.failures}
        failed = {number for view in views.values() for number, node in view.nodes.items() if node.unclean}
        self._fences = {host: _fences(views, host) for host in hosts if views and host.id not in failed}
        self._deadline: float | None = None

    def expect(self, views: Views, recorded: Sequence[Role] | None = None) -> None:
        """On the first call, take the roles that an interrupted run has ``recorded``, or else the present ones."""
        if self.expected is None:
            self.expected = recorded or [role for role in _roles(views) if role.nodes]

    def missing(self, views: Views, *, instances: bool) -> list[Role]:
        """Return the expected roles that run nowhere or, with ``instances``, on fewer of the nodes that are in service."""
        away = {node.name for view in list(views.values())[:1] for node in view.nodes.values() if node.standby or not node.online}
        roles = self.expected or ()
        expected = (replace(role, nodes=[node for node in role.nodes if node not in away] or role.nodes[:1]) for role in roles)
        return lost(expected, _roles(views), instances=instances)

    def require_sound_upgrade(self, views: Views) -> None:
        """Raise Lost if a resource has begun to fail on an upgraded node, even if Pacemaker has recovered it."""
        nodes = {node.name for view in views.values() for number, node in view.nodes.items() if number in self.upgraded}
        watched = {(role.resource, node) for role in self.expected or () for node in nodes}
        watched -= {(each.resource, each.node) for each in self._failures}
        for each in self.new_failures(views):
            if (each.resource, each.node) in watched:
                raise Lost(f"{each.resource} has failed on {each.node} since the command ran there")

    def new_failures(self, views: Views) -> list[Failure]:
        """Return the actions that have failed since the command began."""
        return [failure for view in list(views.values())[:1] for failure in view.failures if failure not in self._failures]

    def fenced(self, views: Views) -> list[str]:
        """Return the hosts that Pacemaker has fenced since the command began, or is fencing."""
        return [host.name for host, before in self._fences.items() if _fences(views, host) > before]

    def reason_to_wait(self, views: Views, roles: Collection[Role], problem: str, *, patient: bool) -> str:
        """Return ``problem`` while these roles may still recover, or "" if there are none. Raises Lost otherwise.

        If ``patient``, a promotion is awaited for as long as the step allows, because a replica may be catching up.
        """
        if not roles:
            self._deadline = None
            return ""
        if {role.resource for role in roles} & {failure.resource for failure in self.new_failures(views)}:
            raise Lost(problem)
        if patient and (promoted := [role.resource for role in roles if role.promoted]):
            return f"no replica of {listed(promoted)} can be promoted yet; it may be catching up"
        self._deadline = self._deadline or time.monotonic() + GRACE_SECONDS
        if time.monotonic() >= self._deadline:
            raise Lost(problem)
        return problem


def describe(roles: Collection[Role], views: Views) -> str:
    """Say which of the expected roles are missing."""
    now = {role.label: role.nodes for role in _roles(views)}
    if down := [role.label for role in roles if not now[role.label]]:
        return f"{listed(down)} no longer runs anywhere"
    places = (node for role in roles for node in role.nodes if node not in now[role.label])
    return f"{listed(role.label for role in roles)} no longer runs on {listed(places) or 'as many nodes'}"


def _roles(views: Views) -> Sequence[Role]:
    return next((view.roles for view in views.values()), ())


def _fences(views: Views, host: TargetHost) -> int:
    return max((view.nodes[host.id].fences for view in views.values() if host.id in view.nodes), default=0)
