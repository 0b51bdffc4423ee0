"""The distribution's corosync-notifyd reports the same events on a corosyncd ring as on an upstream ring."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from corosynclab import DEADLINE, Lab, Node
from tests.interop.labs import running_lab
from tests.support.documented_commands import documented

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

_CONNECTION = re.compile(r"0x[0-9a-f]+\.\d+\.")


class Notifier:
    """A notifyd that prints to its standard error; its notices are read as they come."""

    def __init__(self, node: Node) -> None:
        """It has told the quorum, and of a connection of its own: it watches. It looks nothing up in the DNS."""
        self._address = node.address
        self._process = node.popen(*documented("corosync-notifyd").split())
        missing = {" is now quorate", ".corosync-notify is now connected"}
        while missing:
            line = self._line()
            missing = {text for text in missing if text not in line}

    def _line(self) -> str:
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        assert line, "notifyd ended"
        return line

    def notices(self, count: int) -> list[str]:
        """The next so many, sorted: services of our daemon are processes, whose notices may overtake each other."""
        found: list[str] = []
        while len(found) < count:
            line = self._line()
            # How it and the lab's own looks at the members connect is not the matter. Link notices depend on timing.
            if line.startswith("[notice] ") and not re.search(r"\.corosync-(quorum|notify) | link \d", line):
                line = line.replace(self._address.removesuffix("1"), "10.82.LAB.")
                found.append(_CONNECTION.sub("POINTER.PID.", line.removeprefix("[notice] ")).strip())
        return sorted(found)

    def wait_for(self, text: str) -> None:
        while text not in self._line():
            pass

    def end(self) -> int:
        """Until it has ended by itself: its exit status."""
        self._process.communicate(timeout=DEADLINE)
        return self._process.returncode


@pytest.fixture(params=["upstream", "corosyncd"])
def ring(request: pytest.FixtureRequest) -> Iterator[Lab]:
    """Two nodes; without either of them there is no quorum."""
    with running_lab(2, upstream=(1, 2) if request.param == "upstream" else ()) as lab:
        yield lab


def test_nodes_quorum_programs_and_the_daemon_s_end_are_notified(ring: Lab) -> None:
    node = ring[1]
    host = node.run("hostname").stdout.strip() + "[1]"
    notifier = Notifier(node)
    node.run("corosync-cfgtool", "-s")
    tool = f"{host} POINTER.PID.corosync-cfgtoo is now"
    assert notifier.notices(4) == [f"{tool} connected to corosync"] * 2 + [f"{tool} disconnected from corosync"] * 2
    assert ring[2].stop() == 0
    assert notifier.notices(2) == ["10.82.LAB.2[2] ip:10.82.LAB.2 left", f"{host} has lost quorum"]
    ring[2].start()
    assert notifier.notices(2) == ["10.82.LAB.2[2] ip:10.82.LAB.2 joined", f"{host} is now quorate"]
    assert node.stop() == 0
    assert notifier.end() == 1, "a notifier without a daemon ends with an error"


@pytest.mark.extensive
def test_a_failed_link_is_notified_and_so_is_its_repair() -> None:
    with running_lab(2, totem={"transport": "knet", "crypto_cipher": "none", "crypto_hash": "none"}) as ring:
        notifier = Notifier(ring[1])
        with ring.cut(2):
            notifier.wait_for("link 0 to node 2 is now disconnected")
        notifier.wait_for("link 0 to node 2 is now operational")
