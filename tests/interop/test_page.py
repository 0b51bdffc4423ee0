"""The live page in headless Chromium, against real daemons. Screenshots go to build/screenshots."""

import re
import sys
import time
from datetime import datetime
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from corosynclab import Lab, wait_until
from corosynclab.overrides import NO_REAL_TIME
from devtools.lab.operated import operated
from tests.support.browser import chromium
from tests.support.live_page import serve, shows

pytestmark = [pytest.mark.interop, pytest.mark.extensive, pytest.mark.timeout(400)]

SCREENSHOTS = Path("build/screenshots")
BESIDE_ITS_COMMAND = "(it) => it.getBoundingClientRect().left >= it.previousSibling.getBoundingClientRect().right"


def picture(page, name, width=1280, height=420):
    SCREENSHOTS.mkdir(parents=True, exist_ok=True)
    page.screenshot(SCREENSHOTS / f"{name}-phone.png", 360, 1100)
    assert page.evaluate("document.querySelector('main').scrollWidth") <= 360
    assert page.evaluate(f"[...document.querySelectorAll('.command button')].every({BESIDE_ITS_COMMAND})")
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
            page.evaluate("getSelection().selectAllChildren(document.querySelector('tbody .link .name'))")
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
            page.call(
                "Runtime.evaluate",
                expression="[...document.querySelectorAll('.command button')].at(-1).click()",
                userGesture=True,
            )
            shows(page, "Copied")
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
            drawn = page.evaluate("[...document.querySelectorAll('tbody tr:nth-child(4) rect')].map(it => it.className.baseVal)")
            assert {"unreachable", "absent"}.intersection(drawn) == {"unreachable"}  # This side had no quorum.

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


def open_row(page, key):
    """Open a row with the keyboard."""
    page.evaluate(f"document.querySelector('[data-row=\"{key}\"]').focus()")
    for kind in ("keyDown", "keyUp"):
        page.call("Input.dispatchKeyEvent", type=kind, key="Enter", text="\r" * (kind == "keyDown"))
    wait_until(lambda: page.evaluate("document.activeElement.ariaExpanded") == "true", "the row to open")


def periods(page, key):
    """Return the states that an open row lists."""
    text = page.evaluate(f"document.querySelector('[data-row=\"{key}\"]').closest('tr').nextSibling.innerText")
    return re.findall(r"(?m)^[\d:]{8} to [\d:]{8}: (.*)", text)


def was_interrupted(page, key):
    states = periods(page, key)
    return states[-1] == "member" and "not observed" in states[states.index("member") :]


@pytest.mark.parametrize("fault", ["power_off", "freeze"])
def test_the_nodes_own_outage_is_not_observed_and_no_fault_of_its_peers(tmp_path, fault):
    with operated(3) as cluster:
        lab = cluster.lab
        lab.start()
        server, url = serve(lab[1])
        with lab[1].network(), chromium(tmp_path) as page:
            page.call("Page.navigate", url=url)
            shows(page, "3 of 3 nodes")
            open_row(page, 2)
            assert not was_interrupted(page, 2)
            if fault == "power_off":
                assert cluster.ctl(1, "reload")[0] == 0  # The record must show that the first ring lasted.
                server.kill()
            with getattr(lab[1].faults, fault)():
                lab.wait_ring({2, 3})
                shows(page, "Daemon hung" if fault == "freeze" else "cannot be reached")
            lab.wait_ring({1, 2, 3})
            for _ in range(2):  # After a hang, first as it was watched, and then as it is recalled.
                if server.poll() is not None:
                    server, _ = serve(lab[1], urlsplit(url).port)
                shows(page, "3 of 3 nodes", "Last incident: node1 left between")
                wait_until(lambda: was_interrupted(page, 2), "a gap", page.text)
                picture(page, f"own-{fault}", height=560)
                server.kill()
                server.wait()
                shows(page, "cannot be reached")
        assert [node["quarantine"] for node in cluster.json(1, "status")["nodes"]] == [None] * 3


def test_long_names_differ_on_a_phone_and_an_added_node_has_no_past(tmp_path):
    names = [f"prod-fra1-postgres-cluster-node-{number:02}.dc1.example.com" for number in range(1, 17)]
    with Lab(16, namespaces=True, links=2, system=NO_REAL_TIME) as lab:
        for entry, name in zip(lab.nodelist, names, strict=True):
            entry["name"] = name
        added = lab.nodelist.pop()
        lab.configure(lab[1])
        lab[1].start()
        lab[1].wait_members({1})
        _, url = serve(lab[1])
        with lab[1].network(), chromium(tmp_path) as page:
            page.call("Page.navigate", url=url)
            shows(page, "1 of 15 nodes")
            lab.nodelist.append(added)
            lab.configure(lab[1])
            lab[1].run(sys.executable, "-m", "corosyncctl", "reload")
            shows(page, "1 of 16 nodes", f"{names[0]} id 1 (here)", f"{names[15]} id 16", lab[16].address)
            SCREENSHOTS.mkdir(parents=True, exist_ok=True)
            for width in (360, 1024, 1920):
                page.screenshot(SCREENSHOTS / f"long-names-{width}.png", width, 1600)
                assert page.evaluate("document.querySelector('main').scrollWidth") <= width
                assert page.evaluate(
                    "[...document.querySelectorAll('th, td, .name')].every(it => it.scrollWidth <= it.clientWidth + 1)"
                )
            old, new = page.evaluate("[...document.querySelectorAll('rect.unreachable')].slice(-2).map(it => it.x.baseVal.value)")
            assert old < new


def test_loss_fits_a_phone_and_times_are_in_the_nodes_zone(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "IST-5:30")
    with operated(2, links=1, totem={"token": 1000}) as cluster:
        lab = cluster.lab
        lab.start()
        _, url = serve(lab[1])
        with lab[1].network(), chromium(tmp_path) as page, lab[2].faults.drop(150):
            page.call("Emulation.setTimezoneOverride", timezoneId="America/New_York")
            page.call("Page.navigate", url=url)
            shows(page, "times are in IST", "counts both directions")
            shown = datetime.strptime(re.search(r" at ([\d:]{8}) · ring", page.text())[1], "%H:%M:%S")
            assert (time.time() + 5.5 * 3600 - (shown - datetime(1900, 1, 1)).total_seconds()) % 86400 < 60
            figure = wait_until(lambda: re.search(r"(\d+) % loss", page.text()), "the loss", page.text)
            assert int(figure[1]) >= 3
            picture(page, "loss")
