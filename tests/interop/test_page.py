"""The live page in headless Chromium, against real daemons (``make monitoring``). Screenshots go to build/screenshots."""

import time
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from corosynclab import Lab, wait_until
from corosynclab.overrides import NO_REAL_TIME
from tests.interop.browser import chromium
from tests.interop.live_page import serve, shows
from tests.interop.operated import operated

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(400)]

SCREENSHOTS = Path("build/screenshots")
BESIDE_ITS_COMMAND = "(it) => it.getBoundingClientRect().left >= it.previousSibling.getBoundingClientRect().right"


def picture(page, name, width=1280, height=420):
    SCREENSHOTS.mkdir(parents=True, exist_ok=True)
    page.screenshot(SCREENSHOTS / f"{name}-phone.png", 360, 1100)
    assert page.evaluate("document.querySelector('main').scrollWidth") <= 360
    assert page.evaluate(f"[...document.querySelectorAll('button')].every({BESIDE_ITS_COMMAND})")
    page.screenshot(SCREENSHOTS / f"{name}.png", width, height)


def test_the_page_follows_the_cluster_and_survives_restarts(tmp_path):
    with operated(5) as cluster:
        lab = cluster.lab
        lab.start()
        server, url = serve(lab[1])
        with lab[1].network(), chromium(tmp_path) as page:
            page.call("Page.navigate", url=url)
            shows(page, "5 of 5 nodes", "can lose 2 votes", "As seen from node1", "MTU 1397")
            picture(page, "healthy")
            page.evaluate("getSelection().selectAllChildren(document.querySelector('tbody td.muted'))")
            before = page.text()
            wait_until(lambda: page.text() != before, "a redraw")
            assert page.evaluate("getSelection().toString()") == lab[1].address

            with lab[1].quorum() as quorum:
                lab[5].process.terminate()
                lab[1].next_membership(quorum, {1, 2, 3, 4})
            changed = time.monotonic()
            shows(page, "4 of 5 nodes")
            print(f"the page showed the change after {time.monotonic() - changed:.2f} s")
            assert time.monotonic() - changed < 2
            lab[5].wait_end()
            shows(page, "it was shut down cleanly")
            assert page.evaluate("document.querySelector('tbody tr:nth-child(5) td.planned').firstChild.data") == "stopped"
            assert page.evaluate("document.querySelectorAll('tbody tr:nth-child(5) rect.stopped').length") == 1
            for number in (1, 3):
                lab[number].faults.rule(f"ip saddr {lab.network.addresses(4 - number)[1]} drop")
            shows(page, "Link 1 to node3 is down")
            picture(page, "degraded", height=560)
            page.evaluate("[...document.querySelectorAll('button')].at(-1).click()")
            assert page.evaluate("getSelection().toString()") == "systemctl start corosync"

            lab.partition([1, 2], [3, 4])
            shows(page, "No quorum", "1 vote short", "2 of 5 nodes", "stopped responding")
            picture(page, "split", height=760)
            assert "quorum expect" not in page.text()

            server.kill()
            shows(page, "cannot be reached", "stale")
            lab.heal()
            serve(lab[1], urlsplit(url).port)
            shows(page, "4 of 5 nodes", "Last incident: node3 and node4 left")
            wait_until(lambda: "stale" not in page.text(), "the warning to go")
            assert page.evaluate("document.querySelectorAll('tbody tr:nth-child(4) rect.absent').length") >= 1

            for row in ("first", "last"):  # This node, and quorum.
                assert page.evaluate(f"document.querySelectorAll('tbody tr:{row}-child rect.inquorate').length") >= 1
            picture(page, "healed", height=640)

            lab[1].stop()
            shows(page, "Daemon down", "the daemon is not running", "shut down cleanly", "stale")
            assert (page.evaluate("document.querySelector('h1 .bad').innerText"), "Quorate" in page.text()) == (
                "Daemon down",
                False,
            )
            picture(page, "stale", height=560)
            requests = {
                each["params"]["request"]["url"] for each in page.events if each.get("method") == "Network.requestWillBeSent"
            }
            assert {each for each in requests if not each.startswith((url, "data:"))} == set()
            assert [each for each in page.events if each.get("method") == "Runtime.exceptionThrown"] == []
            assert [each for each in page.events if each.get("params", {}).get("entry", {}).get("source") == "security"] == []


def test_a_quarantine_and_the_last_incident_are_shown(tmp_path):
    with operated(3, totem={"fast_failover": "no", "quarantine_hold": 110_000}) as cluster:
        lab = cluster.lab
        lab.start()
        _, url = serve(lab[1])
        with lab[1].network(), chromium(tmp_path) as page:
            page.call("Page.navigate", url=url)
            for expected in ("Last incident: node3 left", "node3 is quarantined after 2 recent faults"):
                lab[3].kill()
                lab.wait_ring({1, 2})
                lab[3].start()
                shows(page, expected)
                picture(page, "quarantined" if "quarantined" in expected else "incident")


def test_32_nodes_fit_one_screen_and_names_stay_text(tmp_path):
    """Upstream daemons are the other members, since they need far less CPU time."""
    name = "<img src=x onerror=alert(1)>"
    with Lab(32, namespaces=True, links=2, upstream=range(2, 33), system=NO_REAL_TIME) as lab:
        lab.nodelist[31]["name"] = name
        for node in lab:
            lab.configure(node)
        for number in range(1, 31):
            lab[number].start()
        lab[1].wait_members(range(1, 31))
        _, url = serve(lab[1])
        with lab[1].network(), chromium(tmp_path) as page:
            page.call("Page.navigate", url=url)
            shows(page, "30 of 32 nodes", name)
            picture(page, "32-nodes", 1440, 900)
            assert page.evaluate("document.images.length") == 0
            assert page.evaluate("document.querySelector('table').getBoundingClientRect().bottom") <= 900
