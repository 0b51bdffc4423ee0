"""Steps of the directed replication tests: form a simulated world, submit commands, take locks and restart replicas."""

import math

from devtools.replication.world import FAILURE_TIMEOUT, World
from libcpg.replication.protocol.wire import HEADER, MAGIC
from libcpg.replication.state.commands import Operation, extended_command, write_command


class Journal:
    def __init__(self):
        self.data = []

    def apply(self, command):
        if command == b"bad":
            raise KeyError("no such thing")
        self.data.append(command)
        return b"%d" % len(self.data)

    def snapshot(self):
        return b",".join(self.data)

    def restore(self, snapshot):
        self.data = snapshot.split(b",") if snapshot else []


def formed(replicas=3, **options):
    world = World(replicas, machine=Journal, **options)
    assert world.run(5, world.ready)
    return world


def begin(world, node, command, timeout=math.inf):
    outcomes = []
    world[node].core.submit(command, outcomes.append, world.now + timeout)
    world[node].wake()
    return outcomes


def submit(world, node, command, timeout=5):
    outcomes = begin(world, node, command, timeout)
    assert world.run(timeout + 1, lambda: outcomes)
    return outcomes[0]


def read(world, node):
    outcomes = []
    world[node].core.barrier(outcomes.append, world.now + 5)
    world[node].wake()
    assert world.run(6, lambda: outcomes)
    return outcomes[0]


def states(world):
    world.run(3)
    return [process.core.status.state for _, process in sorted(world.processes.items())]


def kind_of(data):
    return HEADER.unpack_from(data)[2] if data.startswith(MAGIC) else None


def raising(error):
    def apply(command):
        raise error

    return apply


def ask(world, node, name="lock", grace=FAILURE_TIMEOUT, waits=True):
    request = world[node].request_lock(name, grace, lambda _: None, waits=waits)
    world[node].wake()
    assert world.run(5, lambda: request.token or request.queued or request.ended)
    return request


def release(world, node, request):
    world[node].release_lock(request)


def write(world, node, key, value, ephemeral=False, revision=None):
    owner = world[node].core._owner if ephemeral else (0, 0)
    command = extended_command(Operation.WRITE, owner, revision is not None, revision or 0, write_command(key, value))
    return submit(world, node, command)


def restart(world, nodes=(1, 2, 3), create=False, replicas=None):
    """Cut the power of all replicas, and start some, perhaps with another list."""
    for node in list(world.processes):
        world.kill(node)
    world.nodes = replicas or world.nodes
    for node in nodes:
        world.start(node, create=create)


def data(world):
    return [process.state.data for process in world.processes.values()]


def watch_stops(world):
    stopped = {}

    def on_failure(process, error):
        stopped[process.node] = type(error)
        world.kill(process.node)

    world.on_failure = on_failure
    return stopped
