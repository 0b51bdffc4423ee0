"""Adds the links whose names did not resolve at startup. A child process does the lookups, so the ring never waits for them."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from typing import Final

from corosyncd.config import helper
from corosyncd.config.addresses import unusable
from corosyncd.config.problems import LoadedConfiguration, RingNode, UnresolvedLink
from corosyncd.config.resolver import RETRY_SECONDS
from corosyncd.daemon.children import name_lookup
from corosyncd.daemon.runtime.reload import Reload
from corosyncd.daemon.system.notify import notify
from corosyncd.log.api import Logger
from corosyncd.log.text import one_line
from corosyncd.spawning import Child
from corosyncd.transport.datagrams import BindError

NAMES_LISTED: Final = 5


def with_address(outcome: LoadedConfiguration, late: UnresolvedLink, address: str) -> LoadedConfiguration:
    """Return the configuration with one more link resolved. Raises ValueError if startup would reject the address."""
    assert outcome.local is not None
    if objection := unusable(address):
        raise ValueError(objection[0])
    for node in outcome.nodes:
        other = node.links.get(late.link)
        if other == address:
            raise ValueError(f"node {node.node_id} also has the address {address}")
        if other is not None and (":" in other) != (":" in address):
            raise ValueError(f"{address} and {other} are of different address families")
    nodes = {node.position: node for node in outcome.nodes}
    links = {**(nodes[late.position].links if late.position in nodes else {}), late.link: address}
    if not links.keys() & outcome.local.links.keys():  # The two nodes share no link, so no ring could include both.
        raise ValueError(f"node {late.node_id} and this node have no resolved link in common yet")
    nodes[late.position] = RingNode(late.position, late.node_id, late.name, dict(sorted(links.items())))
    return replace(
        outcome,
        local=nodes[outcome.local.position],
        nodes=[nodes[position] for position in sorted(nodes)],
        unresolved=[each for each in outcome.unresolved if each != late],
    )


class LateNames:
    """Retries unresolved names until all have resolved, or a reload has replaced the configuration."""

    def __init__(self, reload: Reload, log: Logger, step: Callable[[], None]) -> None:
        """``step`` runs the node after an address has been added."""
        self._step = step
        self._reload = reload
        self._log = log
        self._status = ""

    def start(self, loop: asyncio.AbstractEventLoop) -> asyncio.Task[None]:
        """Start the background task. An internal error goes to the loop's exception handler."""
        task = loop.create_task(self._run())
        task.add_done_callback(lambda done: done.cancelled() or done.result())
        return task

    async def _run(self) -> None:
        while self._reload.outcome.unresolved:
            self._report()
            with suppress(OSError):  # Temporarily out of descriptors or memory.
                await self._follow(self._reload.outcome.unresolved)
            if self._reload.outcome.unresolved:
                await asyncio.sleep(RETRY_SECONDS)
        notify("STATUS=")

    async def _follow(self, links: list[UnresolvedLink]) -> None:
        """Start a lookup process and apply its results, until all names are resolved or the process dies."""
        arguments = [str(os.getpid()), self._reload.outcome.settings["ip_version"], *(each.host for each in links)]
        answers, (reader, writer) = asyncio.StreamReader(), os.pipe()
        with open(reader, "rb", 0) as pipe:
            with open(writer, "wb"):
                child = Child((sys.executable, "-P", "-m", name_lookup.MODULE, *arguments), helper.environment(), [writer, 2])
            async with child:
                protocol = asyncio.StreamReaderProtocol(answers)
                transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, pipe)
                with closing(transport):
                    await self._read(answers, links)

    async def _read(self, answers: asyncio.StreamReader, links: list[UnresolvedLink]) -> None:
        while self._reload.outcome.unresolved and not answers.at_eof():
            self._report()
            with suppress(TimeoutError):
                async with asyncio.timeout(RETRY_SECONDS):
                    line = await answers.readline()
                if line.endswith(b"\n"):
                    number, address = os.fsdecode(line).split()
                    self._add(links[int(number)], address)

    def _add(self, late: UnresolvedLink, address: str) -> None:
        if late not in self._reload.outcome.unresolved:
            return
        try:
            outcome = with_address(self._reload.outcome, late, address)
        except ValueError as error:
            self._reject(late, error)
            return
        try:
            self._reload.add_addresses(outcome, asyncio.get_running_loop().time())
        except BindError as error:
            self._reject(late, error)
        except OSError as error:  # The callers would take it for a failed lookup, and continue.
            raise RuntimeError(f"the address of {late.host} was applied only in part") from error
        else:
            self._log.notice("name_resolved", name=late.host, address=address, link=late.link, node=late.node_id)
            asyncio.get_running_loop().call_soon(self._step)

    def _reject(self, late: UnresolvedLink, error: Exception) -> None:
        now = asyncio.get_running_loop().time()
        self._log.throttled(now, late.host).error("name_rejected", name=late.host, reason=str(error))

    def _report(self) -> None:
        names = [f"{each.host} (node {each.node_id}, link {each.link})" for each in self._reload.outcome.unresolved]
        more = f" and {len(names) - NAMES_LISTED} more" if len(names) > NAMES_LISTED else ""
        reason = one_line(f"{', '.join(names[:NAMES_LISTED])}{more} to resolve")
        self._log.throttled(asyncio.get_running_loop().time()).warning("names_unresolved", reason=reason)
        if reason != self._status:
            self._status = reason
            notify(f"STATUS=Running; waiting for {reason}")
