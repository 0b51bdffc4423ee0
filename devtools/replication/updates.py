"""``Simulation`` with pairs of keys, which updates change together or singly, and which every read returns together."""

import math

from devtools.replication.linearizability import UNCHANGED, Operation
from devtools.replication.simulation import Simulation
from libcpg.replication import NotApplied, OutcomeUnknown, StateLost
from libcpg.replication.state.commands import SUCCEEDED, update_command, write_command


class Updates(Simulation):
    """In one seed of five the replicas are upgraded."""

    def _call(self, process, kind=None, key=None):
        world, random = self.world, self.random
        kind = kind or random.choice(("get", "get", "set", "update", "update", "update"))
        key = key or f"{self._era}/{int(world.now) + random.randrange(3)}"
        number, era, keys = next(self._numbers), self._era, (f"{key}a", f"{key}b")

        def pair():
            return tuple(map(process.state.data.get, keys))

        def by_key(values):
            return {name: value for name, value in zip(keys, values, strict=True) if value != UNCHANGED}

        values, expected = [random.choice((b"%d" % number, b"%d" % number, None)) for _ in keys], [UNCHANGED] * 2
        if kind == "set":
            values[random.randrange(2)] = UNCHANGED
        elif kind == "update":
            expected = [random.choice((each, UNCHANGED)) for each in pair()]
        operation = Operation("get" if kind == "get" else "update", key, world.now, math.inf, tuple(values), tuple(expected))
        self._open[number] = operation

        def done(outcome):
            del self._open[number]
            if isinstance(outcome, bytes) and era == self._era:
                result = (pair() if any(pair()) else None) if kind == "get" else kind == "set" or outcome == SUCCEEDED
                self.history.append(operation._replace(end=world.now, result=result))
            elif isinstance(outcome, (bytes, OutcomeUnknown)):
                self.history.append(operation)
            elif not isinstance(outcome, (NotApplied, *[StateLost] * bool(self._era))):
                world.violations.append(repr(outcome))
            self.counts["confirmed" if isinstance(outcome, bytes) else type(outcome).__name__] += 1
            self.counts["confirmed updates"] += kind == "update" and isinstance(outcome, bytes)

        deadline = math.inf if self._calm else world.now + random.choice((0.05, 1.0, 1.0, 3.0))
        if kind == "get":
            process.core.barrier(done, deadline)
        elif kind == "set":
            process.core.submit(write_command(*by_key(values).popitem()), done, deadline)
        else:
            process.core.submit(update_command(by_key(values), by_key(expected), (0, 0)), done, deadline)
        process.wake()
