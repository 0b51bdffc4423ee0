"""Two seeded checks of the locks on the simulated ring.

``any_faults`` looks for two holders. ``within_the_lease`` looks for a lock that was lost without need.
In some seeds of both, replicas run the previous release.
"""

import asyncio
import random
from contextlib import suppress

from corosyncsim.injection.injector import Injector
from corosyncsim.plan import faults
from corosyncsim.services.service_faults import NAMES
from devtools.replication.holders import LEASE, STANDARD, Service, now
from libcpg import AsyncCpg, CorosyncError

FAULTY_SECONDS = 30
DELAY = 0.01
"""A slow network has fewer rotations of the token to simulate."""
OF_THE_CLUSTER = {
    "cut": (faults.PARTITION, {}),
    "deaf": (faults.PARTITION, {"direction": faults.INBOUND}),
    "mute": (faults.PARTITION, {"direction": faults.OUTBOUND}),
    "host down": (faults.HOST_DOWN, {}),
    "daemon crash": (faults.CRASH, {}),
    "daemon restart": (faults.LEAVE, {}),
    "daemon pause": (faults.PAUSE, {}),
    "guest pause": (faults.MACHINE_PAUSE, {}),
}
WITH_A_VALUE = {
    "loss": (faults.LOSS, (10, 25, 40, 70)),
    "mtu": (faults.BLACK_HOLE, (1000,)),
    "engine crash": (faults.KILL_ENGINE, (NAMES.index("cpg"), NAMES.index("cmap"))),
    "engine stall": (faults.STALL, (NAMES.index("cpg"), NAMES.index("cmap"))),
}
OF_A_PAIR = {"one way": faults.ONE_WAY, "pair": faults.NOT_TRANSITIVE}
KINDS = (*OF_THE_CLUSTER, *WITH_A_VALUE, *OF_A_PAIR, "pause", "slow disk", "full disk", "traffic")
TARGETS = {"guest pause": {"process", "host"}, "host down": {"process", "host"}, "slow disk": {"disk"}, "full disk": {"disk"}}
TARGETS |= {kind: {"process"} for kind in ("pause", "restart", "other version")}
"""What a fault occupies on its node, if that is not just the host. Faults with different targets can overlap."""


async def send_traffic(seconds):
    """Another program multicasts 500 kB/s until the daemon's queue is full, as it soon is if the ring has stalled."""
    with suppress(CorosyncError, TimeoutError):
        async with AsyncCpg() as cpg, asyncio.timeout(seconds), asyncio.TaskGroup() as tasks:
            tasks.create_task(discard(cpg))
            with suppress(CorosyncError):
                await cpg.join("traffic")
                for _ in range(20):
                    await cpg.mcast(bytes(100_000))
                    await asyncio.sleep(0.2)


async def discard(cpg):
    with suppress(CorosyncError):
        async for _ in cpg:
            pass


async def strike(service, kind, node, seconds):
    """Keep a fault in force, and afterwards restart the process if that has ended."""
    cluster, process = service.cluster, service.processes[node]
    injector = Injector(cluster)
    cluster._note(f"node {node}", f"{kind} for {seconds:.2f} s")
    if kind in OF_THE_CLUSTER:
        injector.inject(faults.Fault(0, OF_THE_CLUSTER[kind][0], seconds, (node,), **OF_THE_CLUSTER[kind][1]))
    elif kind in WITH_A_VALUE:
        injector.inject(faults.Fault(0, WITH_A_VALUE[kind][0], seconds, (node,), random.choice(WITH_A_VALUE[kind][1])))
    elif kind in OF_A_PAIR:
        pair = random.sample((node, random.choice([each for each in cluster.nodes if each != node])), 2)
        injector.inject(faults.Fault(0, OF_A_PAIR[kind], seconds, tuple(pair)))
    elif kind == "slow disk":
        service.sync_seconds[node] = seconds
    elif kind == "full disk":
        cluster._hosts[node].disk_is_full = True
    elif kind == "traffic":
        cluster.spawn(node, send_traffic, seconds)
    elif kind in ("restart", "other version"):
        service.old ^= {node} if kind == "other version" else set()
        process.kill()
    if kind in ("pause", "guest pause"):
        process.pause()
    await asyncio.sleep(min(seconds, 1) if kind in ("restart", "other version") else seconds)
    injector.heal()
    if kind == "slow disk":
        service.sync_seconds[node] = 0
    if kind == "full disk":
        cluster._hosts[node].disk_is_full = False
    if kind in ("pause", "guest pause"):
        process.resume()
    if not process.running and cluster.nodes[node].host_up:
        process.restart()


async def any_faults(make, kinds=None):
    """Overlapping faults, half of them on a holder, and often two on one node.

    Each process has two locks, and draws the ``grace`` of each at its start.
    """
    cluster = make(random.choice((3, 3, 3, 3, 5)), token=random.choice((STANDARD, STANDARD, STANDARD, 1.0)), delay=DELAY)
    nodes = list(cluster.nodes)
    may_be_old = random.sample(nodes, random.randint(1, len(nodes))) if not kinds and random.random() < 0.25 else ()
    graces = dict.fromkeys(("job", "other"), lambda node: random.choice((None, None, 2, 6, 20)))
    service = await Service(cluster, graces=graces, hold=random.choice((None, None, 4))).start(*random.sample(nodes, len(nodes)))
    kinds = [*(kinds or [*random.sample(KINDS, random.randint(1, 4)), "pause"]), "restart"]
    busy, end = set(), now() + FAULTY_SECONDS

    async def lane(aims):
        while now() + (quiet := random.uniform(0, 3)) < end:
            await asyncio.sleep(quiet)
            struck = [node for node, _ in sorted(busy)] if random.random() < 0.5 else []
            node = (aims and service.holder()) or random.choice(struck or nodes)
            kind = "other version" if node in may_be_old and random.random() < 0.5 else random.choice(kinds)
            targets = {(node, each) for each in TARGETS.get(kind, {"host"})}
            if busy.isdisjoint(targets) and cluster.nodes[node].host_up:
                busy.update(targets)
                await strike(service, kind, node, min(10 ** random.uniform(-0.3, 1.5), end + 5 - now()))
                busy.difference_update(targets)

    async def watch():
        while now() < end + 5:
            await asyncio.sleep(0.25)
            service.check_holders()

    await asyncio.gather(lane(aims=True), lane(aims=False), watch())
    for node in cluster.nodes.values():
        node.resume()
        node.start()
    await cluster.wait_until(lambda: not cluster.still_apart() and service.is_ready() and service.holder(), 300)
    await service.check_registry()
    return service


async def within_the_lease(make, *, mixed=True):
    """One disturbance after the other, each at least 1.5 s shorter than the lease, which covers the age of its last renewal."""
    cluster = make(3, token=STANDARD, delay=DELAY)
    grace = random.choice((None, None, 20))
    holder, waiter, third = random.sample([1, 2, 3], 3)
    old = random.sample([1, 2, 3], random.choice((0, 0, 1, 2))) if mixed else ()
    service, longest = await Service(cluster, grace=grace, old=old).start(holder, waiter), (grace or LEASE) - 1.5
    for kind in random.sample(("pause", "guest pause", "slow disk", "traffic"), 2):
        node = random.choice((holder, holder, waiter, third))
        if kind == "slow disk":  # The restart causes an election, in which every replica waits for its disk.
            other = random.choice([each for each in (waiter, third) if each != node])
            seconds = service.sync_seconds[node] = random.uniform(1, longest)
            await asyncio.gather(asyncio.sleep(1.5 * seconds), strike(service, "restart", other, 0.3))
            service.sync_seconds[node] = 0
        elif kind == "traffic":
            await asyncio.gather(strike(service, kind, holder, 10), strike(service, "cut", third, 10))
        else:  # A guest that pauses for longer than token + consensus has left the ring.
            await strike(service, kind, node, random.uniform(1, longest if kind == "pause" else 2 * STANDARD))
        await cluster.wait_until(lambda: not cluster.still_apart() and service.is_ready(), 120)
        await asyncio.sleep(1.5)
        assert (service.losses, service.holder()) == ([], holder), "a lock was lost"
    return service
