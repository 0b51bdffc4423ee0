"""The live page in headless Chromium, on prepared readings, behind a stand-in for a reverse proxy."""

import json
import re
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle
from pathlib import Path
from types import SimpleNamespace

import pytest

from corosyncctl.diagnose.model.findings import Finding, Severity
from corosyncctl.diagnose.model.observations import Files
from corosyncctl.diagnose.model.remedy import Command
from corosyncctl.monitor import overview, server
from corosyncctl.monitor import sampler as sampling
from corosyncctl.monitor.readings import Reading
from corosynclab import wait_until
from tests.support.browser import chromium
from tests.support.checkout import ROOT
from tests.support.live_page import shows
from tests.support.observations import ALL, BACK, LEFT, NOW, START, UNANNOUNCED, case, changed, record, view

pytestmark = [pytest.mark.interop, pytest.mark.timeout(200)]

SCREENSHOTS = Path("build/screenshots")
TYPES = {"html": "text/html", "js": "text/javascript", "css": "text/css"}
HEALTHY, DEGRADED = view(), view(members=(1, 2))
RECORD_TITLES = """window.titles = [];
new MutationObserver(() => titles.push(document.title)).observe(document.querySelector("title"), {childList: true})"""
LOW_CONTRAST = """(() => {
  const channels = (colour) => colour.match(/[\\d.]+/g).map(Number);
  const luminance = (rgb) => rgb.slice(0, 3).map((it) => it / 255)
    .map((it) => it <= .04045 ? it / 12.92 : ((it + .055) / 1.055) ** 2.4)
    .reduce((sum, it, index) => sum + it * [.2126, .7152, .0722][index], .05);
  const ratio = (...colours) => Math.max(...colours.map(luminance)) / Math.min(...colours.map(luminance));
  const styles = (it) => it ? [getComputedStyle(it), ...styles(it.parentElement)] : [];
  const texts = [...document.querySelectorAll("main *")].filter((it) =>
    it.offsetWidth && [...it.childNodes].some((node) => node.data?.trim()));
  const faint = (it, colour, least) => {
    const behind = styles(it).map((style) => channels(style.backgroundColor)).find((each) => each[3] !== 0);
    const opacity = styles(it).reduce((product, style) => product * style.opacity, 1);
    return ratio(channels(colour).map((each, index) => opacity * each + (1 - opacity) * behind[index]), behind) < least;
  };
  return [...texts.filter((it) => faint(it, getComputedStyle(it).color, 4.5)).map((it) => it.textContent),
    ...[...document.querySelectorAll("rect:not(.unknown, .member, .quorate)")]
      .filter((it) => faint(it, getComputedStyle(it).fill, 3)).map((it) => it.textContent)];
})()"""


class Site:
    """Serves the page's routes for a sampler that the test feeds. ``intercepted`` replaces the replies to polls."""

    def __init__(self, page, monkeypatch):
        self.page, self.sampler, self.intercepted, self.polls, self.events = page, sampling.Sampler(), None, 0, []
        self.now, self.delays = NOW.timestamp(), cycle([0])
        clock = SimpleNamespace(time=lambda: self.now + self.polls / 1e6, monotonic=time.monotonic, localtime=time.localtime)
        monkeypatch.setattr(server, "time", clock)
        for module in (sampling, overview):
            monkeypatch.setattr(module, "recent", lambda _: self.events)
        self._state = server.page_routes(self.sampler)[0].endpoint

    def recall(self, *lines):
        self.events, self.sampler.state_directory = record(*lines), "unused"
        self.sampler._recall()

    def read(self, snapshot, later=0):
        self.now += later
        self.sampler._publish(Reading(self.now, snapshot, {}, {}, {}, False))

    def reply(self, path):
        name, _, seen = path.removeprefix("/").partition("?seen=")
        if name != "state.json":
            file = ROOT / "corosyncctl/data/page" / (name or "index.html")
            return 200, TYPES[file.suffix[1:]], file.read_bytes()
        self.polls += 1
        time.sleep(next(self.delays))
        status, body = self.intercepted or (200, self._state(SimpleNamespace(query_params={"seen": seen})).body)
        return status, "application/json", body

    def open(self, *texts):
        self.page.call("Page.navigate", url=self.url)
        shows(self.page, "As seen from", *texts)

    def bars(self, row):
        """Return the states that the timeline of a row draws, from left to right."""
        rects = f"[...document.querySelector('[data-row=\"{row}\"]').closest('tr').querySelectorAll('rect')]"
        end = "(it) => it.x.baseVal.value + it.width.baseVal.value"
        return self.page.evaluate(f"{rects}.sort((a, b) => ({end})(a) - ({end})(b)).map((it) => it.className.baseVal)")

    def picture(self, name, width, height=700):
        SCREENSHOTS.mkdir(parents=True, exist_ok=True)
        self.page.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        frames = "new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))"
        self.page.call("Runtime.evaluate", expression=frames, awaitPromise=True)
        self.page.screenshot(SCREENSHOTS / f"{name}-{width}.png", width, height)


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    with chromium(tmp_path_factory.mktemp("profile")) as page:
        yield page


@pytest.fixture
def site(page, monkeypatch):
    site = Site(page, monkeypatch)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            status, kind, body = site.reply(self.path)
            self.send_response(status)
            self.send_header("Content-Type", kind)
            self.end_headers()
            with suppress(ConnectionError):  # The page has given up.
                self.wfile.write(body)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as listener:
        site.url = f"http://127.0.0.1:{listener.server_port}/"
        threading.Thread(target=listener.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield site
        finally:
            listener.shutdown()
            page.call("Page.navigate", url="about:blank")


@pytest.mark.parametrize(
    ("status", "body"),
    [(401, {"message": "log in"}), (502, {"error": "bad gateway"}), (200, {}), (200, None), (200, "cached"), (200, "broken")],
)
def test_a_proxys_reply_is_no_current_data_and_polling_continues(site, status, body):
    site.read(HEALTHY)
    site.open("Quorate")
    if isinstance(body, str):
        body = json.loads(site.reply("/state.json")[2]) | ({"view": {}} if body == "broken" else {})
    site.intercepted = status, json.dumps(body).encode()
    shows(site.page, "State unknown", "No current data", "stale")
    assert "Quorate" not in site.page.text()
    site.read(DEGRADED, 1)
    site.intercepted = None
    shows(site.page, "Quorate, degraded")


def test_a_recalled_isolation_is_not_drawn_as_a_failure_of_the_peers(site):
    def ring(age, text, quorum):
        return (age, text), (age - 0.05, quorum, {}), (age - 0.1, "sync_completed", {})

    formed, alone = ring(900, ALL, "quorum_gained"), ring(300, f"{LEFT} 2", "quorum_lost")
    site.recall((901, START), *formed, alone[0], (300, f"{UNANNOUNCED} 2"), *alone[1:], *ring(200, f"{BACK} 2", "quorum_gained"))
    site.read(HEALTHY)
    site.open()
    assert site.bars(2) == ["unknown", "member", "unreachable", "member"]


def test_the_margin_warns_of_a_node_whose_votes_are_needed(site):
    site.read(view(4, (1, 2, 3, 4), weights=(1, 3, 1, 1)))
    site.open("the loss of n2 can cost quorum")


def test_advice_names_the_finding_that_it_refers_to(site):
    site.recall((99, ALL), (30, "link_lossy", {"node": 3, "link": 0}))
    site.read(view(stalled=True))
    site.open("ring-stalled", "Fix packet-loss first.")


def test_a_pause_of_the_server_is_unknown_and_what_follows_it_is_not(site):
    def measured(snapshot):
        return changed(snapshot, 2, links=(snapshot.nodes[1].links[0]._replace(latency_seconds=0.001),))

    for _ in range(2):
        site.read(measured(HEALTHY), 5)
    site.open("Quorate")
    site.now += 60
    shows(site.page, "State unknown", "out of date")
    site.read(measured(DEGRADED))
    site.read(measured(HEALTHY), 5)
    site.read(measured(HEALTHY), 5)
    shows(site.page, "3 of 3 nodes")
    wait_until(lambda: site.bars(3) == ["member", "unknown", "absent", "member"], "the gap", lambda: str(site.bars(3)))
    assert site.page.evaluate("document.querySelector('.plot path').getAttribute('d')").count("M") == 2


def test_nodes_that_join_a_restarted_daemon_one_by_one_were_not_missing(site):
    site.read(HEALTHY)
    site.read(HEALTHY, 5)
    site.sampler._error = sampling.NOT_RUNNING
    for snapshot in (DEGRADED, HEALTHY, HEALTHY):
        site.read(snapshot, 4)
    site.open()
    assert site.bars(3) == ["member", "unknown", "member"]


def test_a_stale_table_has_no_numbers_of_findings_and_does_not_end_now(site):
    marks, axis = "document.querySelectorAll('table .mark').length", "document.querySelector('.axis').lastChild.innerText"
    site.read(DEGRADED)
    site.open("n3 is not a member")
    assert (site.page.evaluate(marks), site.page.evaluate(axis)) == (1, "now")
    site.sampler._error = sampling.DENIED
    shows(site.page, "stale")
    assert (site.page.evaluate(marks), site.page.evaluate(axis)) == (0, time.strftime("until %T", time.localtime(site.now)))
    site.picture("stale-table", 1280, 420)


@pytest.mark.parametrize("links", [2, 4])
def test_the_timeline_is_visible_beside_long_names(site, links):
    snapshot = view(links=links)
    for node in snapshot.nodes:
        measured = tuple(link._replace(latency_seconds=0.001, loss=0.1) for link in node.links)
        snapshot = changed(snapshot, node.id, name=f"prod-fra1-postgres-cluster-node-0{node.id}.dc1.example.com", links=measured)
    site.read(snapshot)
    site.open()
    for width in (901, 1024, 1920):
        site.picture(f"timeline-{links}-links", width)
        box = site.page.evaluate("document.querySelector('.timeline').getBoundingClientRect().toJSON()")
        assert (box["width"] >= 160, box["right"] <= width) == (True, True)


@pytest.mark.parametrize("scheme", ["dark", "light"])
def test_a_phone_shows_legible_text_large_targets_and_separate_steps(site, scheme):
    site.page.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
    site.sampler.files = Files(needs_restart=["totem.transport"])
    for snapshot in (HEALTHY, view(members=(1,)), HEALTHY, DEGRADED):
        site.read(snapshot, 8)
    site.open("Copy")
    site.picture(f"phone-{scheme}", 360, 1200)
    sizes = site.page.evaluate("[...document.querySelectorAll('button')].flatMap((it) => [it.offsetWidth, it.offsetHeight])")
    assert min(sizes) >= 24
    assert site.page.evaluate(LOW_CONTRAST) == []
    site.sampler._error = sampling.DENIED
    shows(site.page, "stale")
    assert site.page.evaluate(LOW_CONTRAST) == []


def test_each_step_of_an_advice_has_its_own_line_and_only_declared_commands_can_be_copied(site, monkeypatch):
    found = Finding(
        "node-missing", Severity.WARN, "n3 is missing.", "Look at it: ip link, on n3\nThen run: ping n3\n  ssh n3 true"
    )
    found = found.offering(Command("ping n3"), Command("ssh n3 true"))
    monkeypatch.setattr(overview, "diagnose", lambda _: SimpleNamespace(findings=[found]))
    site.read(DEGRADED)
    site.open()
    assert site.page.evaluate("document.querySelectorAll('#problems p').length") == 3
    assert site.page.evaluate("[...document.querySelectorAll('#problems code')].map((it) => it.innerText)") == [
        "ping n3",
        "ssh n3 true",
    ]


def test_the_focus_stays_with_its_command_when_the_findings_change(site, monkeypatch):
    def finding(node):
        command = Command(f"ping n{node}")
        return Finding("node-missing", Severity.WARN, f"n{node} is missing.", f"Run: {command}", (node,)).offering(command)

    def show(*nodes):
        monkeypatch.setattr(overview, "diagnose", lambda _: SimpleNamespace(findings=list(map(finding, nodes))))
        site.read(DEGRADED, 1)
        wait_until(lambda: re.findall(r"n(\d) is missing\.", site.page.text()) == list(map(str, nodes)), "the findings")
        return site.page.evaluate("document.activeElement.ariaLabel ?? ''")

    site.read(DEGRADED)
    site.open()
    show(3)
    site.page.evaluate("document.querySelector('#problems button').focus()")
    assert [show(2, 3), show(2)] == ["Copy ping n3", ""]


def test_the_verdict_is_not_split_on_a_phone(site):
    for length in range(10, 26, 3):
        site.read(view(members=(1,), cluster="c" * length), 1)
        site.open("No quorum", "c" * length)
        site.picture("verdict", 360)
        lines = "(range => (range.selectNodeContents(byId('quorum')), range.getClientRects().length))(new Range())"
        assert site.page.evaluate(lines) == 1


@pytest.mark.parametrize("delays", [(4,), (0, 0, 3.5)], ids=["steady", "now and then"])
def test_a_slow_proxy_raises_no_alarm(site, delays):
    site.delays = cycle(delays)
    site.read(HEALTHY)
    site.page.call("Page.navigate", url=site.url)
    wait_until(lambda: site.polls, "the first poll")
    assert re.search("Loading|Quorate", site.page.text())
    site.page.evaluate(RECORD_TITLES)
    wait_until(lambda: site.polls > len(delays) + 1, "the polls after the slow one")
    assert set(site.page.evaluate("titles")) == {"test: Quorate"}


def test_a_server_that_never_replies_is_reported(site):
    site.read(HEALTHY)
    site.open("Quorate")
    site.delays = cycle([12])
    shows(site.page, "State unknown", "cannot be reached")


def test_a_daemon_that_is_starting_is_no_failure(site, monkeypatch):
    site.read(HEALTHY)
    site.open("Quorate")
    monkeypatch.setattr(overview, "without_daemon", lambda *_, **__: case(None, process=True, process_started=NOW))
    site.sampler._error = sampling.NOT_RUNNING
    shows(site.page, "Daemon starting", "stale")
    assert site.page.evaluate("document.querySelectorAll('header .bad, #problems li').length") == 0


def test_a_node_that_was_seen_to_leave_corosyncs_ring_has_a_time(site):
    site.read(view(corosyncd=False))
    site.read(view(members=(1, 2), corosyncd=False), 5)
    site.open(time.strftime("last seen in the ring at %T", time.localtime(site.now)))
    assert "no departure is recorded" not in site.page.text()
