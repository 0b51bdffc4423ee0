"""Collects every view of every node. Each runs ``corosyncctl``'s ``main`` in a fork, which saves starting an interpreter."""

from __future__ import annotations

import ctypes
import json
import multiprocessing
import os
import re
import sys
import time
import traceback
from http.client import HTTPConnection
from importlib import import_module
from multiprocessing.process import BaseProcess
from pathlib import Path
from pkgutil import walk_packages
from typing import Any, Final, NamedTuple

import corosyncctl
from corosyncctl.__main__ import main
from corosynclab import DEADLINE, Node

EXPLAIN: Final = "explain --ssh"
FROM_ALL: Final = ("status", "quorum", "doctor")
FROM_ONE_NODE: Final = (EXPLAIN, "metrics")
"""Every node's metrics come from ``serve``."""
PAGE, SCRAPE = "page", "/metrics"
PORT: Final = 9665
CRASHED: Final = 70


class View(NamedTuple):
    """The output of one view on one node. Fields that the view does not report are None."""

    node: int
    name: str
    output: str
    status: int | None
    findings: list[dict[str, Any]]
    """Findings from the metrics have only an id and a severity."""
    quorate: bool | None = None
    up: bool = True
    data: dict[str, Any] | None = None

    def __str__(self) -> str:
        return f"{self.name} on node{self.node}"


def preload() -> None:
    """Import what the commands import on demand, so that no fork has to."""
    for module in walk_packages(corosyncctl.__path__, "corosyncctl."):
        if module.name.split(".")[1] in ("commands", "diagnose", "monitor", "logs", "change", "cluster"):
            import_module(module.name)


class Command:
    """A command that runs on a node, with its output in the node's folder."""

    def __init__(self, node: Node, name: str, path: str) -> None:
        self._node, self._name, self._deadline = node, name, time.monotonic() + DEADLINE
        line = name if name in ("metrics", "serve") else f"{name} --json"
        self._files = [node.folder / f"{line.split()[0]}.{stream}" for stream in ("out", "err")]
        self.process: BaseProcess = multiprocessing.get_context("fork").Process(target=self._run, args=(line, path))
        self.process.start()

    def _run(self, line: str, path: str) -> None:
        os.setsid()  # Linux shares CPU time between sessions, and a starved command would report its daemon as hung.
        for number, file in enumerate(self._files, 1):
            os.dup2(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), number)
        sys.stdout, sys.stderr = (os.fdopen(number, "w") for number in (1, 2))  # pytest has replaced them.
        holder = self._node.lab.network._holders[self._node.number].pid
        for namespace in [os.open(f"/proc/{holder}/ns/{kind}", os.O_RDONLY) for kind in ("net", "mnt")]:
            if ctypes.CDLL(None, use_errno=True).setns(namespace, 0):
                raise OSError(ctypes.get_errno(), "setns")
        os.environ.update(self._node.environment(), PATH=path)
        try:
            sys.exit(main(line.split()))
        except Exception:
            traceback.print_exc()
            sys.exit(CRASHED)

    def end(self) -> None:
        self.process.kill()
        self.process.join()

    def is_over(self) -> bool:
        return not self.process.is_alive() or time.monotonic() > self._deadline

    def view(self) -> View:
        """Kill the command if it is still running, and parse its output."""
        self.end()
        output, errors = map(Path.read_text, self._files)
        number, name, status = self._node.number, self._name, self.process.exitcode
        if name == "metrics":
            return _metrics(number, name, output + errors, status)
        data = json.loads(output) if output.startswith("{") else {}
        quorate = data["cases"][0]["quorate"] if "cases" in data else data.get("quorate")
        return View(number, name, output + errors, status, data.get("diagnosis", []), quorate, status != 3, data)


def served(node: Node) -> list[View]:
    """The routes of ``corosyncctl serve``. The scrape comes first, because it waits for a fresh reading."""
    scrape = _metrics(node.number, SCRAPE, _get(node, "/metrics"), None)
    text = _get(node, "/state.json")
    state = json.loads(text)
    if state["error"]:
        return [scrape, View(node.number, PAGE, text, None, state["outage"], up=False)]
    view = state["view"]
    findings = [each | {"links": [{"node": peer, "link": link} for peer, link in each["links"]]} for each in view["problems"]]
    return [scrape, View(node.number, PAGE, text, None, findings, view["snapshot"]["quorate"])]


def _get(node: Node, route: str) -> str:
    connection = HTTPConnection("127.0.0.1", PORT, timeout=30)
    try:
        with node.network():
            connection.connect()
        connection.request("GET", route)
        return connection.getresponse().read().decode()
    finally:
        connection.close()


def _metrics(node: int, name: str, text: str, status: int | None) -> View:
    values = {key: float(value) for key, value in re.findall(r"^corosync_(up|quorate|health)\b\S* (\S+)$", text, re.M)}
    findings = [dict(re.findall(r'(\w+)="(.*?)"', labels)) for labels in re.findall(r"^corosync_finding{(.*)}", text, re.M)]
    quorate = bool(values["quorate"]) if "quorate" in values else None
    return View(node, name, text, status, findings, quorate, bool(values.get("up")), values)
