"""Random users of locks and ephemeral keys in the simulation, and their invariants."""

import math
from dataclasses import dataclass
from itertools import count

from devtools.replication.linearizability import Grant
from libcpg.replication.protocol.wire import NUMBER
from libcpg.replication.state.commands import Operation, extended_command, write_command
from libcpg.replication.state.lock_table import DEFAULT_LEASE


def expiry_of(owner):
    """Return the prefix of the command that expires an owner."""
    return extended_command(Operation.EXPIRE, owner, 0, 0, b"")[: -NUMBER.size]


@dataclass
class User:
    process: object
    start: float
    request: object = None
    queued_at: float = math.inf
    history: int = 0


class Owners:
    def __init__(self, counts):
        self.world, self.counts = None, counts
        self.grants = []
        self._users = []
        self._keys = {}
        """The process, start time and history of each confirmed ephemeral key."""
        self._numbers = count()
        self._applied_at = {}

    def observed(self, machine):
        """Return a subclass that notes when each command is applied."""
        owners = self

        class Machine(machine):
            def apply(self, command):
                owners._applied_at[command[: -NUMBER.size]] = owners.world.now
                return super().apply(command)

        return Machine

    def act(self, process):
        choice = self.world.random.random()
        self._users = [user for user in self._users if self._is_running(user.process) and not user.request.ended]
        if choice > 0.3:
            return
        if choice < 0.04:
            self._write(process)
        elif len(self._users) < 6:
            self._acquire(process, self.world.random.choice("ab"))

    def settle(self, seconds):
        """Check that, without faults, every waiter gets its turn and exactly the keys of departed owners are removed."""
        world = self.world
        if not world.run(seconds, lambda: all(each.request.ended or not self._is_running(each.process) for each in self._users)):
            return ["a waiter never got its lock"]
        state, running = world[1].state, {each.core._owner for each in world.processes.values()}

        def is_tidy():
            names = {name for each in state.locks.requests.values() for name in each.values()}
            return running >= {*state.ephemeral, *state.locks.requests} and names <= {DEFAULT_LEASE}

        if not world.run(seconds, lambda: state.upgraded and is_tidy()):
            return ["a lock or an ephemeral key has outlived its owner"]
        kept = [
            key for key, (process, start, history) in self._keys.items() if self._has_lasted(process, start, history, world[1])
        ]
        world.run(seconds, lambda: state.data.keys() >= set(kept))
        return [f"the ephemeral key {key} has gone before its owner" for key in kept if key not in state.data]

    def _is_running(self, process):
        return self.world.processes.get(process.node) is process

    def _has_lasted(self, process, start, history, observer):
        expired_at = self._applied_at.get(expiry_of(process.core._owner), -math.inf)
        return self._is_running(process) and expired_at < start and history == observer.core._history

    def _write(self, process):
        key, start = f"ephemeral {next(self._numbers)}", self.world.now

        def done(outcome):
            if isinstance(outcome, bytes):
                self._keys[key] = process, start, history
                self.counts["ephemeral keys"] += 1

        history = process.core._history
        process.core.submit(extended_command(Operation.WRITE, process.core._owner, 0, 0, write_command(key, b"")), done)
        process.wake()

    def _acquire(self, process, name):
        user = User(process, self.world.now, history=process.core._history)
        grace = self.world.failure_timeout * self.world.random.choice((1, 5))
        user.request = process.request_lock(name, grace, lambda _: self._changed(user))
        self._users.append(user)
        process.wake()

    def _changed(self, user):
        world, request = self.world, user.request
        if request.ended:
            self.counts["locks lost" if request.lost else f"locks refused with {type(request.error).__name__}"] += 1
            return
        user.queued_at = min(user.queued_at, world.now)
        if not request.token:
            return
        self.counts["locks granted"] += 1
        self.grants.append(Grant(request.token, user.start, world.now))
        for other in self._users:
            is_ahead = other.request.name == request.name and other.queued_at < user.start and not other.request.ended
            release = extended_command(Operation.RELEASE, other.process.core._owner, other.request.number, 0, b"")
            is_ahead = is_ahead and release[: -NUMBER.size] not in self._applied_at  # The leader releases lapsed requests.
            if is_ahead and self._has_lasted(other.process, other.start, other.history, user.process):
                world.violations.append(f"the token {request.token} overtook an earlier holder or waiter")
        world.at(world.now + world.random.choice((0.0, 0.05, 0.5)), self._release, user)

    def _release(self, user):
        user.process.release_lock(user.request)
