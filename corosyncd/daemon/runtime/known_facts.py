"""Answers the configuration loader's questions about the host without blocking, and collects those that need a lookup."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from functools import partial
from typing import Any

from corosyncd.config import knet
from corosyncd.config.addresses import is_numeric
from corosyncd.config.document import Document
from corosyncd.config.load import THIS_HOST, HostFacts
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.resolver import SystemResolver, lookup
from corosyncd.daemon.children.lookups import Answers, Question
from corosyncd.icmap.values import text_of


class KnownFacts:
    """What the running configuration and one reload's lookups have shown. A load is valid only if it leaves no ``questions``."""

    def __init__(self, running: LoadedConfiguration, members: Collection[int]) -> None:
        self.answers: Answers = {}
        self.questions: dict[Question, Callable[[], object]] = {}
        self._running = running
        written = dict(running.keys)
        self._names = {
            text_of(written.get(f"nodelist.node.{node.position}.ring{link}_addr")): address
            for node in running.nodes
            if node.node_id in members
            for link, address in node.links.items()
        }

    def host(self) -> HostFacts:
        """Return the facts for the next load."""
        self.questions = {}
        return replace(
            THIS_HOST,
            resolver=partial(_Resolver, self.address),
            user_id=partial(self._identifier, "user", THIS_HOST.user_id),
            group_id=partial(self._identifier, "group", THIS_HOST.group_id),
            check_libraries=self._check_libraries,
        )

    def address(self, name: str, ip_version: str) -> str | None:
        """Return a name's address. A member's needs no lookup, since it is in use. Raises TimeoutError."""
        if is_numeric(name):
            return lookup(name, ip_version)
        if name in self._names and ip_version == self._running.settings["ip_version"]:
            return self._names[name]
        found = self._ask(("host", name, ip_version), lambda: SystemResolver(ip_version).lookup(name))
        if found is False:
            raise TimeoutError
        return None if found is None else str(found)

    def _ask(self, question: Question, query: Callable[[], object]) -> Any:
        if question not in self.answers:
            self.questions[question] = query
        return self.answers.get(question)

    def _identifier(self, kind: str, find: Callable[[str], int], name: str) -> int:
        number = self._ask((kind, name), partial(find, name))
        if type(number) is not int:
            raise KeyError(name)
        return number

    def _check_libraries(self, document: Document) -> None:
        """Have a new cipher, hash or compression model tried first. A library that crashes would take down every node."""
        wanted = (*knet.encryption(document), document.text("totem.knet_compression_model", "none"))
        if (used := self._running.settings["knet"]) and wanted == (used["cipher"], used["hash"], used["compression"]):
            return
        if (question := ("libraries", *wanted)) in self.answers:
            knet.check_libraries(document)
        else:
            self.questions[question] = partial(knet.check_libraries, document)


class _Resolver(SystemResolver):
    """The inherited lookups only find the local node, which a reload knows."""

    def __init__(self, address: Callable[[str, str], str | None], ip_version: str) -> None:
        super().__init__(ip_version)
        self._address = address

    def prepare(self, names: Iterable[str]) -> None:
        pass

    def lookup(self, name: str) -> str | None:
        return self._address(name, self._ip_version)
