"""The demo's script: five chapters, each with a few events and the checks that must then pass."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence

from corosynclab import Lab
from corosynclab.processes import shared_files_of
from demo.node import ObservedNode
from demo.participant import Participant, Round
from demo.program import SIZES
from demo.screen import Screen, ring_name
from demo.waiting import STEP_LIMIT, Changes
from libcmap import AsyncCmap, Cmap
from libcpg import Reason
from libvotequorum import AsyncVotequorum

MESSAGES = 2000
"""Number of messages that each client multicasts in a round."""
TALKER_MESSAGES = 100_000
"""Number of messages for the client whose daemon is killed, chosen so that it is still sending at the time."""
KILL_AFTER = 1000
"""The daemon is killed once a survivor has delivered this many messages of the round."""
ORDER, KILL, RETURN = 1, 2, 3
"""The round numbers."""


class ClaimFailed(Exception):
    """A check failed. The details have already been displayed."""


class Story:
    """Runs the five chapters, raising ClaimFailed at the first failed check."""

    def __init__(
        self, lab: Lab, nodes: Sequence[ObservedNode], changes: Changes, screen: Screen, background: asyncio.TaskGroup
    ) -> None:
        """``background`` runs the tasks that observe the nodes."""
        self._lab = lab
        self._nodes = nodes
        self._changes = changes
        self._screen = screen
        self._background = background
        self._timeouts = ""
        self._idle: Cmap | None = None

    async def tell(self) -> None:
        """Run all chapters, from startup to shutdown."""
        await self._ring_forms()
        await self._messages_are_ordered()
        await self._node_dies()
        await self._node_returns()
        await self._all_stop()

    async def _claim(
        self, text: str, holds: Callable[[], bool], measured: Callable[[], str] = str, *, limit: float = STEP_LIMIT
    ) -> None:
        """Wait until ``holds()`` is true, then display ``text`` followed by ``measured()``. Raises ClaimFailed on timeout."""
        held = await self._changes.until(holds, limit)
        failure = f" (waited {limit:.0f} s)" if limit else ""
        self._screen.claim(text + (measured() if held else failure), held)
        if not held:
            raise ClaimFailed

    # Chapter 1: the ring forms.

    async def _ring_forms(self) -> None:
        self._screen.chapter("1  Three daemons form a ring")
        began = time.monotonic()
        for node in self._nodes:
            node.start()
            await node.program.start()
            self._background.create_task(node.observe())
            self._background.create_task(node.program.follow())
        self._screen.note(f"processes {self._pids(self._nodes)} started, on 127.0.0.1 to 3, UDP port {self._lab.network.port}")
        await self._claim(
            "one ring with members 1 2 3 on all three nodes",
            lambda: self._one_ring(self._nodes, {1, 2, 3}),
            lambda: f": {ring_name(self._nodes[0].ring)}, after {time.monotonic() - began:.1f} s",
        )
        await self._claim("all three are quorate", lambda: all(node.quorate for node in self._nodes))
        await self._show_votes(self._nodes[0])
        self._end_chapter()

    async def _show_votes(self, node: ObservedNode) -> None:
        """Query the votes from votequorum and the timeouts from cmap, as any client can."""
        async with AsyncVotequorum(instance=node.daemon.instance) as votequorum:
            votes = await votequorum.getinfo()
        async with AsyncCmap(instance=node.daemon.instance) as cmap:
            token, consensus = [await cmap.get(f"runtime.config.totem.{name}") for name in ("token", "consensus")]
        self._screen.note(f"{votes.total_votes} of {votes.expected_votes} votes, {votes.quorum} needed")
        self._timeouts = f"token timeout {token!r} ms, then consensus {consensus!r} ms"

    # Chapter 2: messages are delivered in one order.

    async def _messages_are_ordered(self) -> None:
        self._screen.chapter("2  Three clients multicast concurrently, and all deliver the same sequence")
        await self._all_in_group()
        self._screen.note(f"each multicasts {MESSAGES:,} messages of {SIZES[0]} to {SIZES[1]} bytes, as fast as it can")
        await self._round_of_all(ORDER)
        self._end_chapter()

    async def _all_in_group(self) -> None:
        await self._claim(
            "all three clients see one another in the group",
            lambda: all(program.members == {1, 2, 3} for program in self._programs),
            lambda: f": processes {self._pids(self._programs)}",
        )

    async def _round_of_all(self, number: int) -> None:
        began = time.monotonic()
        for program in self._programs:
            program.multicast(number, MESSAGES)
        await self._claim(
            f"all {3 * MESSAGES:,} messages are delivered on all three nodes",
            lambda: all(number in program.rounds and program.rounds[number].count == 3 * MESSAGES for program in self._programs),
            lambda: f", within {time.monotonic() - began:.1f} s",
        )
        rounds = [program.rounds[number] for program in self._programs]
        complete = dict.fromkeys((1, 2, 3), MESSAGES)
        await self._claim(
            f"each sender's counter goes from 1 to {MESSAGES:,} without a gap",
            lambda: all(account.gaps == 0 and account.counters == complete for account in rounds),
            limit=0,
        )
        await self._same_sequence(rounds)
        await self._claim(
            "each sender's messages are delivered byte for byte as sent",
            lambda: all(account.streams == {1: rounds[0].sent, 2: rounds[1].sent, 3: rounds[2].sent} for account in rounds),
            limit=0,
        )

    async def _same_sequence(self, rounds: Sequence[Round]) -> None:
        """Check that the clients' hashes match. They cover each message's sender, counter and content, and membership changes."""
        hashes = [account.sequence for account in rounds]
        who = "all three nodes" if len(rounds) == 3 else "both"
        shown = " ".join(sorted({f"{digest[:16]}…" for digest in hashes}))
        await self._claim(f"the same sequence on {who}: SHA-256 {shown}", lambda: len(set(hashes)) == 1, limit=0)

    # Chapter 3: a daemon is killed.

    async def _node_dies(self) -> None:
        self._screen.chapter("3  A daemon is killed while all three clients multicast")
        *survivors, target = self._nodes
        ring = target.ring
        # An idle client does not notice the kill, so its files stay in /dev/shm unless the engine removes them in time.
        self._idle = Cmap(instance=target.daemon.instance)
        await self._multicast_until_busy(survivors, target)
        family = target.daemon.processes()
        killed_at = time.monotonic()
        decided = {node: len(node.decisions) for node in survivors}
        reported = {node: len(node.left) for node in survivors}
        self._screen.note(f"SIGKILL to node {target.node_id}'s executive, process {target.pid}")
        await target.kill()
        took = time.monotonic() - killed_at
        await self._claim(
            f"all its {len(family)} processes, including the engines, exited within {took * 1000:.0f} ms",
            lambda: not target.daemon.processes(),
            limit=0,
        )
        await self._claim(
            "nodes 1 and 2 have a new ring without node 3",
            lambda: self._one_ring(survivors, {1, 2}) and survivors[0].ring != ring,
            lambda: (
                f": {ring_name(survivors[0].ring)}, {max(node.ring_seen_at for node in survivors) - killed_at:.2f} s "
                f"after the kill ({self._timeouts})"
            ),
        )
        await self._claim(
            "the quorum service reports node 3 as left", lambda: all(node.left[reported[node] :] == [3] for node in survivors)
        )
        await self._claim(
            "quorum was never lost: two of three votes",
            lambda: all(node.quorate and node.kept_quorum(decided[node]) for node in survivors),
        )
        await self._survivors_agree(survivors, target)
        self._end_chapter()

    async def _multicast_until_busy(self, survivors: Sequence[ObservedNode], target: ObservedNode) -> None:
        before = survivors[0].program.delivered
        target.program.multicast(KILL, TALKER_MESSAGES)
        for node in survivors:
            node.program.multicast(KILL, MESSAGES)
        busy = await self._changes.until(lambda: survivors[0].program.delivered >= before + KILL_AFTER)
        self._screen.note(f"{survivors[0].program.delivered - before:,} messages of the new round are delivered at node 1")
        if not busy:
            await self._claim("the programs multicast", lambda: False, limit=0)

    async def _survivors_agree(self, survivors: Sequence[ObservedNode], target: ObservedNode) -> None:
        lost = (target.node_id, target.program.pid, Reason.NODE_DOWN)
        programs = [node.program for node in survivors]
        await self._claim(
            "the membership change gives the reason: the client on node 3 left, node down",
            lambda: all(lost in program.left for program in programs),
        )
        await self._claim(
            f"all {MESSAGES:,} messages from each survivor are delivered on both",
            lambda: all(KILL in program.rounds and self._finished(program.rounds[KILL], survivors) for program in programs),
            lambda: f", and {programs[0].rounds[KILL].counters.get(3, 0):,} of node 3's",
        )
        await self._same_sequence([program.rounds[KILL] for program in programs])
        self._screen.note("the position of the membership change among the messages is part of that hash: virtual synchrony")
        await self._claim("the client on node 3 detected the loss of its daemon", lambda: target.program.disconnected == 1)

    @staticmethod
    def _finished(account: Round, survivors: Sequence[ObservedNode]) -> bool:
        return account.gaps == 0 and all(account.counters.get(node.node_id) == MESSAGES for node in survivors)

    # Chapter 4: the node rejoins.

    async def _node_returns(self) -> None:
        self._screen.chapter("4  The node rejoins")
        returning = self._nodes[-1]
        ring = self._nodes[0].ring
        killed = returning.daemon.pids - returning.daemon.processes().keys() - {returning.program.pid}
        left_behind = self._lab.own_files(shared_files_of(killed))
        self._screen.note(f"client connection directories left in /dev/shm: {len(left_behind)}")
        began = time.monotonic()
        returning.start()
        self._screen.note(f"node {returning.node_id}'s daemon restarted: process {returning.pid}")
        await self._claim(
            "one ring of three again",
            lambda: self._one_ring(self._nodes, {1, 2, 3}) and self._nodes[0].ring != ring,
            lambda: f": {ring_name(self._nodes[0].ring)}, after {time.monotonic() - began:.1f} s",
        )
        await self._claim("all three are quorate", lambda: all(node.quorate for node in self._nodes))
        unswept = self._lab.own_files(shared_files_of(killed))
        await self._claim(
            f"startup removed the killed daemon's files from /dev/shm{self._list(unswept)}",
            lambda: not unswept,
            limit=0,
        )
        if self._idle is not None:
            self._idle.close()
        self._screen.note("node 3's client reconnects and rejoins automatically")
        await self._all_in_group()
        await self._round_of_all(RETURN)
        self._end_chapter()

    # Chapter 5: all daemons stop.

    async def _all_stop(self) -> None:
        self._screen.chapter("5  Everything stops")
        programs = self._programs
        for program in programs:
            program.leave()
        await self._claim(
            "the clients left the group and exited with status 0",
            lambda: all(program.exit_status == 0 for program in programs),
        )
        began = time.monotonic()
        statuses = await asyncio.gather(*(node.stop() for node in self._nodes))
        took = time.monotonic() - began
        await self._claim(
            f"the daemons exited with status 0 after {took:.1f} s, with all their processes", lambda: not any(statuses), limit=0
        )
        shared = self._lab.own_files(shared_files_of(set().union(*(node.daemon.pids for node in self._nodes))))
        await self._claim(f"they left nothing in /dev/shm{self._list(shared)}", lambda: not shared, limit=0)

    # Helpers shared by the chapters.

    @property
    def _programs(self) -> list[Participant]:
        return [node.program for node in self._nodes]

    @staticmethod
    def _one_ring(nodes: Sequence[ObservedNode], members: set[int]) -> bool:
        return all(node.ring is not None and node.ring == nodes[0].ring and node.members == members for node in nodes)

    @staticmethod
    def _pids(owners: Sequence[ObservedNode] | Sequence[Participant]) -> str:
        return ", ".join(str(owner.pid) for owner in owners)

    @staticmethod
    def _list(found: Sequence[object]) -> str:
        return f": {', '.join(map(str, found))}" if found else ""

    def _end_chapter(self) -> None:
        self._screen.rows()
