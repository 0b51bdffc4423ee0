"""Replicas in virtual time, over a process group that is deliberately worse than a real one.

Messages are lost at the sender, and at single receivers around a partition. Each replica reads at its own pace, unless the
latency is fixed: random delays can hide a livelock.
"""

import errno
import heapq
import math
from collections import deque
from itertools import count
from pathlib import Path
from random import Random

from coroipc.errors import TryAgain
from corosyncd import OLDEST_RELEASE
from devtools.replication.previous import previous
from libcpg import Address, ConfigurationChange, Deliver, TotemConfiguration
from libcpg.replication import Core, State, StateDirectory
from libcpg.replication.protocol.journal import write_now
from libcpg.replication.protocol.transfer import Sizes
from libcpg.replication.state.dictionary import DictionaryState

FAILURE_TIMEOUT = 0.6
TINY = Sizes(batch=64, chunk=48, catch_up=192, window=144, log=400, log_during_transfer=4000, part=16)
"""So that a few keys already need truncation and a snapshot of many chunks."""
DEFAULT = object()
"""As ``strict``: each release's own default."""
BEGINNING = 1.8e9
"""The time of day at which a world begins."""
RING_QUEUE = 1 << 20
"""Bytes that one sender may have waiting for a ring of limited bandwidth."""


class Process:
    """One incarnation of a replica."""

    def __init__(self, world, node, create):
        self.world, self.node, self.pid = world, node, next(world.pids)
        self.old = node in world.old
        core_class, machine, directory = world.core_class, world.machine, StateDirectory
        if self.old:
            library = previous(world.old_release)
            core_class, directory = library.Core, library.StateDirectory
            machine = library.dictionary.ManagedState if world.is_dictionary else machine
        self.state = world.observed(machine)()
        self._unsynced = None
        self.storage = directory(world.directory, world.group, node, world.nodes) if world.directory else None
        try:
            self.core = self._open(core_class, create)
        except Exception:
            self.power_off()
            raise
        self.queued = 0
        self.inbox = deque()
        self.connected = True
        self.view = None
        self.paused_until = self.congested_until = self.disconnected_until = self.disk_full_until = 0.0
        self._due = None

    def _open(self, core_class, create):
        world = self.world
        return core_class(
            self.state,
            (self.node, self.pid),
            world.nodes,
            create=create,
            failure_timeout=world.failure_timeout,
            random_bytes=world.random.randbytes,
            sizes=world.sizes,
            storage=self.storage,
            writer=self._write,
            clock=lambda: BEGINNING + world.now,
            **{} if world.strict is DEFAULT else {"strict_results": world.strict},
        )

    @property
    def impaired_until(self):
        return max(self.paused_until, self.congested_until, self.disconnected_until, self.disk_full_until)

    def request_lock(self, *arguments, **options):
        return self.state.requests.add(*arguments, **options)

    def release_lock(self, request):
        if self.old:
            request.ended = True
        else:
            request.release()
        self.wake()

    def _write(self, record, done):
        self._unsynced = record
        world = self.world
        seconds = world.sync_seconds(self.node) if record.needs_sync else 0.0
        world.at(world.now + seconds, self._sync, record, done)

    def _sync(self, record, done):
        if self.world.processes.get(self.node) is not self:
            return
        self._unsynced = None
        if self.world.now >= self.disk_full_until:
            write_now(self.storage.write, record, done)
        else:
            if self.world.random.random() < 0.3:  # A write that reports an error may have reached the disk.
                self.storage.write(record)
            done(OSError(errno.ENOSPC, "No space left on device"))
        self.wake()

    def finish_write(self):
        record, self._unsynced = self._unsynced, None
        if record:
            self.storage.write(record)

    def power_off(self):
        """End the process. A write that has not been synced may or may not survive."""
        if self.storage:
            if self._unsynced and self.world.random.random() < 0.3:
                self.finish_write()
            self.storage.close()

    def wake(self, delay=None):
        world = self.world
        if delay is None:
            delay = 0.0 if world.fixed_latency else world.random.expovariate(1 / world.latency)
        due = max(world.now + delay, self.paused_until)
        if self._due is None or due < self._due:
            self._due = due
            world.at(due, self._turn, due)

    def _turn(self, due):
        world = self.world
        if due != self._due or world.processes.get(self.node) is not self:
            return
        self._due = None
        if world.now < self.paused_until:
            self.wake()
            return
        for _ in range(min(len(self.inbox), 1 if world.fixed_latency else world.random.choice((1, 4, 64)))):
            self.core.handle(self.inbox.popleft(), world.now)
        try:
            self.core.advance(world.now, self._send, linger=self.node % 2 == 0)
        except Exception as error:
            world.on_failure(self, error)
            return
        world.observe(self)
        self.wake(None if self.inbox else 0.02 if self.core.congested else max(self.core.deadline - world.now, 0.0))

    def _send(self, data):
        if self.world.now < self.congested_until or self.queued >= RING_QUEUE:
            raise TryAgain
        self.world.multicast(self, data)


class World:
    group = "group"
    """The name of the service in its files."""

    def __init__(
        self,
        replicas=3,
        seed=1,
        *,
        core_class=Core,
        machine=DictionaryState,
        observed=lambda machine: machine,
        sizes=TINY,
        create=True,
        directory=None,
        failure_timeout=FAILURE_TIMEOUT,
        old=(),
        old_release=OLDEST_RELEASE,
        strict=None,
    ):
        self.directory, self.failure_timeout = directory, failure_timeout
        self.old, self.old_release = set(old), old_release
        """The nodes that start an earlier release, and which."""
        self.random = Random(seed)
        self.nodes = tuple(range(1, replicas + 1))
        self.core_class, self.machine, self.sizes = core_class, machine, sizes
        self.is_dictionary = isinstance(machine, type) and issubclass(machine, DictionaryState)
        self.strict = self.is_dictionary if strict is None else strict
        """The ``strict_results`` of the replicas that start from now on."""
        self.observed = observed
        """Wraps the state machine's class, of any release."""
        self.now = 0.0
        self.latency = 0.002
        self.fixed_latency = False
        self.sync_seconds = lambda node: 0.004
        self.bandwidth = math.inf
        """Bytes per second, shared by all senders."""
        self.busy_until = 0.0
        self.loss = 0.0
        self.on_multicast = lambda data: None
        self.blocked = lambda sender, receiver, data: False
        self.pids = count(100)
        self.processes = {}
        self.leaders = {}
        """The process that has led each epoch."""
        self.violations = []
        self._sides = self._links = dict.fromkeys(self.nodes, 0)
        self._timers, self._order = [], count()
        for node in self.nodes:
            self.start(node, create=create)

    def __getitem__(self, node):
        return self.processes[node]

    def at(self, time, action, *arguments):
        heapq.heappush(self._timers, (time, next(self._order), action, arguments))

    def run(self, seconds, until=None):
        """Advance time, and return whether ``until`` came true."""
        end = self.now + seconds
        while self._timers and self._timers[0][0] <= end:
            if until is not None and until():
                return True
            self.now, _, action, arguments = heapq.heappop(self._timers)
            action(*arguments)
        self.now = end
        return until is not None and until()

    def ready(self, *nodes):
        """Return whether these replicas, by default all, are ready in one epoch."""
        statuses = [self[node].core.status for node in nodes or self.nodes]
        return all(status.state is State.READY and status.epoch == statuses[0].epoch for status in statuses)

    def start(self, node, *, create=False):
        """Start a replica, replacing any that is running."""
        if node in self.processes:
            self[node].power_off()
        self._sides.setdefault(node, 0), self._links.setdefault(node, 0)
        self.processes[node] = Process(self, node, create)
        self._announce()

    def kill(self, node):
        self.processes.pop(node).power_off()
        self._announce()

    def erase(self, node):
        """Kill a replica, and delete its files."""
        if node in self.processes:
            self.kill(node)
        for file in Path(self.directory).glob(f"group.{node}.*"):
            file.unlink()

    def back_up(self, node):
        """Return a replica's files, as a snapshot of the file system would have them."""
        return {file: file.read_bytes() for file in Path(self.directory).glob(f"group.{node}.*")}

    def roll_back(self, node, backup):
        """Kill a replica, and put its earlier files back."""
        self.erase(node)
        for file, data in backup.items():
            file.write_bytes(data)

    def stop(self, node):
        """Close a replica cleanly."""
        process = self[node]
        process.core.close()
        if process.storage:
            process.finish_write()
            process.core.save()
        self.kill(node)

    def pause(self, node, seconds):
        self[node].paused_until = self.now + seconds

    def stall(self, seconds):
        """Stop the whole ring, as a lost token does."""
        self.busy_until = max(self.busy_until, self.now + seconds)

    def on_failure(self, process, error):
        raise error

    def disconnect(self, node, seconds):
        """Restart a node's daemon, but not its replica."""
        process = self[node]
        process.connected, process.view = False, None
        process.inbox.clear()
        process.core.disconnected()
        self._announce()
        process.disconnected_until = self.now + seconds
        self.at(self.now + seconds, self._reconnect, process)

    def partition(self, *sides, detection=0.05):
        """Cut the links now, and report it after ``detection`` seconds. Without arguments, heal."""
        self._links = {node: next((number for number, side in enumerate(sides, 1) if node in side), 0) for node in self.nodes}
        self.at(self.now + detection, self._form_rings)

    def multicast(self, sender, data):
        if self.loss and self.random.random() < self.loss:
            return
        self.on_multicast(data)
        if not self.fixed_latency and self.bandwidth == math.inf and self.busy_until < self.now:
            self._deliver(sender, data)
            return
        self.busy_until = max(self.busy_until, self.now) + len(data) / self.bandwidth
        sender.queued += len(data)
        self.at(self.busy_until + self.latency * self.fixed_latency, self._dequeue, sender, data)

    def _dequeue(self, sender, data):
        sender.queued -= len(data)
        if self.processes.get(sender.node) is sender and sender.connected:
            self._deliver(sender, data)

    def _deliver(self, sender, data):
        event = Deliver(b"group", sender.node, sender.pid, data)
        for node, receiver in self.processes.items():
            if receiver is not sender and receiver.connected and self._sides[node] == self._sides[sender.node]:
                reachable = self._links[node] == self._links[sender.node] or self.random.random() < 0.3
                if reachable and not self.blocked(sender.node, node, data):
                    receiver.inbox.append(event)
                    receiver.wake()

    def observe(self, process):
        status = process.core.status
        if status.is_leader and (status.history, status.epoch) not in self.leaders:
            self.leaders[status.history, status.epoch] = process
        elif status.is_leader and self.leaders[status.history, status.epoch] is not process:
            self.violations.append(f"epoch {status.epoch} has two leaders")

    def _reconnect(self, process):
        process.connected = True
        self._announce()

    def _form_rings(self):
        self._sides = self._links
        self._announce()
        for process in self.processes.values():
            if process.connected:
                process.inbox.append(TotemConfiguration(1, 0, ()))
                process.wake()

    def _announce(self):
        connected = [process for process in self.processes.values() if process.connected]
        for process in connected:
            view = tuple(
                Address(each.node, each.pid) for each in connected if self._sides[each.node] == self._sides[process.node]
            )
            if view != process.view:
                process.view = view
                process.inbox.append(ConfigurationChange(b"group", view, (), ()))
                process.wake()
