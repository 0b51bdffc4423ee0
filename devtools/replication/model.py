"""Check elections and recovery exhaustively, within bounds.

Every decision is made by the real ``Ballot`` and ``Quorums``. The rest is an abstraction that permits more than ``Core`` does:
any replica with state may call a ballot for any higher epoch at any time, and every message may be lost, duplicated, reordered or
delayed beyond its sender's restart. Abandoned ballots are dropped, since a promise to one only makes a replica refuse more.
Forced recoveries, which may lose commands, and the parts of a transfer are left to the simulation.

The model must fail without the incarnation check. The last-promise check is redundant for three replicas, because a recovery
needs both others; without it, the model fails for four.
"""

from collections import deque
from functools import cache
from itertools import combinations
from typing import NamedTuple

from libcpg.replication.protocol.election import Ballot, Quorums
from libcpg.replication.protocol.wire import Report

HISTORY = 1
LIVES = 10
"""An incarnation is the node id times this, plus the number of restarts."""


class Bounds(NamedTuple):
    replicas: int = 3
    ballots: int = 2
    epochs: int = 3
    restarts: int = 2
    writes: int = 1
    directories: bool = False
    candidates: tuple = (1, 2, 3, 4)
    restarting: tuple = (1, 2, 3, 4)


class Replica(NamedTuple):
    incarnation: int
    history: int = 0
    promised: int = 0
    leader: int = 0
    log_epoch: int = 0
    log: tuple = ()
    """An entry is the epoch that wrote it."""


class Election(NamedTuple):
    """A ballot that has not been decided."""

    epoch: int
    candidate: int
    voters: tuple
    promises: frozenset = frozenset()
    """Each voter as it was when it promised."""


class Term(NamedTuple):
    """A ballot that has won."""

    epoch: int
    candidate: int
    voters: tuple
    inherited: int
    log: tuple
    acknowledged: tuple
    """The longest log that each node has ever reported in this epoch."""


class World(NamedTuple):
    replicas: tuple
    elections: frozenset
    terms: frozenset
    ballots: int
    restarts: int
    writes: int


def node_of(incarnation):
    return incarnation // LIVES


def report(replica):
    return Report(*replica[:5], len(replica.log), 0, 0, 0)  # type: ignore[call-arg]


def describe(step):
    return " ".join(map(str, step))


def put(items, node, item):
    return (*items[: node - 1], item, *items[node:])


class Model:
    ballot_class = Ballot

    def __init__(self, bounds):
        self.bounds = bounds
        self.quorums = Quorums(bounds.replicas)
        self.states = 0
        self.is_open, self.wins, self.check_terms = cache(self.is_open), cache(self.wins), cache(self.check_terms)

    def search(self):
        """Return a shortest list of steps that ends in a violation, or an empty one."""
        start = self._start()
        parents, queue = {start: None}, deque([start])
        while queue:
            world = queue.popleft()
            self.states += 1
            if problem := self.check_terms(world.terms):
                return [*self._trace(parents, world), problem]
            for _, successor in self.steps(world):
                if successor not in parents:
                    parents[successor] = world
                    queue.append(successor)
        return []

    def replay(self, script):
        """Take the given steps. Return the violation that they end in, or the first one that is impossible."""
        world = self._start()
        for wanted in script:
            if (world := next((after for step, after in self.steps(world) if describe(step) == wanted), None)) is None:
                return f"impossible: {wanted}"
        return self.check_terms(world.terms)

    def check_terms(self, terms):
        for earlier, later in combinations(sorted(terms), 2):
            if earlier.epoch == later.epoch:
                return f"epoch {later.epoch} has two leaders"
            confirmed = sorted(earlier.acknowledged)[-self.quorums.majority]
            if later.log[:confirmed] != earlier.log[:confirmed]:
                return f"epoch {later.epoch} lacks a command confirmed in epoch {earlier.epoch}"
        return None

    def steps(self, world):
        for node, replica in enumerate(world.replicas, 1):
            yield from self._call(world, node, replica)
            yield from self._vote(world, node, replica)
            yield from self._win(world, node, replica)
            yield from self._follow(world, node, replica)
            yield from self._restart(world, node, replica)

    def is_open(self, epoch, candidate, voters, replica):
        ballot = self.ballot_class(epoch, candidate, 0, dict(enumerate(voters, 1)))
        return ballot.is_open_to(node_of(replica.incarnation), report(replica))

    def wins(self, candidate, promises):
        """Return whether the candidate wins with any subset of the promises, since the others may be lost."""
        for size in range(len(promises) + 1):
            for voters in combinations(promises, size):
                present = {node_of(each.incarnation): report(each) for each in (candidate, *voters)}
                if self.quorums.nominate(present) == (node_of(candidate.incarnation), False):
                    return True
        return False

    def promise(self, replica, ballot):
        return replica._replace(promised=ballot.epoch, leader=ballot.candidate)

    def may_follow(self, replica, term):
        return (replica.promised, replica.leader) == (term.epoch, term.candidate)

    def _start(self):
        bounds, nodes = self.bounds, range(1, self.bounds.replicas + 1)
        replicas = tuple(Replica(node * LIVES, HISTORY, 1, LIVES, 1) for node in nodes)
        first = Term(1, LIVES, (), 0, (), (0,) * len(nodes))
        return World(replicas, frozenset(), frozenset([first]), bounds.ballots, bounds.restarts, bounds.writes)

    def _change(self, world, node, replica):
        """Replace a replica, which abandons the ballot that it has called."""
        elections = frozenset(each for each in world.elections if node_of(each.candidate) != node)
        return world._replace(replicas=put(world.replicas, node, replica), elections=elections)

    def _call(self, world, node, replica):
        if world.ballots and replica.history and replica.log_epoch and node in self.bounds.candidates:
            voters = tuple((each.incarnation, each.promised) for each in world.replicas)
            for epoch in range(replica.promised + 1, self.bounds.epochs + 1):
                election = Election(epoch, replica.incarnation, voters)
                after = self._change(world, node, self.promise(replica, election))
                after = after._replace(elections=after.elections | {election}, ballots=world.ballots - 1)
                yield (node, "calls a ballot for epoch", epoch), after

    def _vote(self, world, node, replica):
        for ballot in (*world.elections, *world.terms):
            if ballot.voters and node_of(ballot.candidate) != node and self.is_open(*ballot[:3], replica):  # type: ignore[call-arg]
                voter = self.promise(replica, ballot)
                after = self._change(world, node, voter)
                if isinstance(ballot, Election):
                    counted = ballot._replace(promises=ballot.promises | {voter})
                    after = after._replace(elections=after.elections - {ballot} | {counted})
                yield (node, "promises epoch", ballot.epoch, "to", node_of(ballot.candidate)), after

    def _win(self, world, node, replica):
        """The leader writes at once, if at all. That loses nothing, since followers may stay behind."""
        for election in world.elections:
            if election.candidate == replica.incarnation and self.wins(replica, election.promises):
                for writes in range(min(world.writes, 1) + 1):
                    log = replica.log + (election.epoch,) * writes
                    term = Term(*election[:3], len(replica.log), log, put((0,) * len(world.replicas), node, len(log)))  # type: ignore[call-arg]
                    after = self._change(world, node, replica._replace(log_epoch=election.epoch, log=log))
                    after = after._replace(terms=world.terms | {term}, writes=world.writes - writes)
                    yield (node, "wins epoch", election.epoch, "and writes", writes), after

    def _follow(self, world, node, replica):
        for term in world.terms:
            if node_of(term.candidate) != node and self.may_follow(replica, term):
                shortest = len(replica.log) + 1 if replica.log_epoch == term.epoch else term.inherited
                for length in range(shortest, len(term.log) + 1):
                    follower = replica._replace(history=HISTORY, log_epoch=term.epoch, log=term.log[:length])
                    acknowledged = put(term.acknowledged, node, max(length, term.acknowledged[node - 1]))
                    terms = world.terms - {term} | {term._replace(acknowledged=acknowledged)}
                    after = world._replace(replicas=put(world.replicas, node, follower), terms=terms)
                    yield (node, "acknowledges", length, "entries in epoch", term.epoch), after

    def _restart(self, world, node, replica):
        if world.restarts and node in self.bounds.restarting:
            saved = replica._replace(incarnation=replica.incarnation + 1, leader=0)
            # A stale snapshot is at best as new as the state at the crash.
            with_directory = {"restarts cleanly": saved, "crashes": saved._replace(history=0)}
            for name, successor in (with_directory if self.bounds.directories else {"restarts": Replica(saved[0])}).items():
                yield (node, name), self._change(world, node, successor)._replace(restarts=world.restarts - 1)

    def _trace(self, parents, world):
        if (parent := parents[world]) is None:
            return []
        step = next(step for step, successor in self.steps(parent) if successor == world)
        return [*self._trace(parents, parent), describe(step)]


class NoIncarnationCheck(Model):
    class ballot_class(Ballot):  # noqa: N801
        def is_open_to(self, node, report):
            return super().is_open_to(node, report._replace(incarnation=self.voters[node][0]))


class NoLastPromiseCheck(Model):
    class ballot_class(Ballot):  # noqa: N801
        def is_open_to(self, node, report):
            return report.promised < self.epoch and super().is_open_to(node, report._replace(promised=self.voters[node][1]))


class AcknowledgesAfterAPromise(Model):
    def may_follow(self, replica, term):
        return replica.log_epoch == term.epoch or super().may_follow(replica, term)


class CountsOnceItHasPromised(Model):
    def promise(self, replica, ballot):
        return super().promise(replica, ballot)._replace(history=HISTORY)


SMALL = Bounds()
FOUR = Bounds(replicas=4, ballots=3, writes=0, candidates=(1, 2), restarting=(3, 4))
"""With three replicas, a recovery needs the promises of both others, which makes the last-promise check redundant."""
MUTANTS = {
    NoIncarnationCheck: SMALL,
    NoLastPromiseCheck: FOUR,
    AcknowledgesAfterAPromise: SMALL,
    CountsOnceItHasPromised: SMALL,
}
LARGE = Bounds(ballots=3)
SAFE = [(Model, LARGE), (Model, SMALL._replace(directories=True)), (Model, FOUR), (NoLastPromiseCheck, LARGE)]
