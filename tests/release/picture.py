"""Retakes the picture of the live page in the manual, as a part of ``make samples``."""

import tempfile
import time

from devtools.lab.operated import operated
from tests.release.cache import CHECKOUT
from tests.support.browser import chromium
from tests.support.live_page import serve, shows

SCENE_SECONDS = 25
"""How long each state lasts, so that the timeline and the plots have something to show."""


def retake():
    with operated(5) as cluster, tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        lab = cluster.lab
        lab.start()
        _, url = serve(lab[1])
        time.sleep(2 * SCENE_SECONDS)
        lab[5].kill()
        for number in (1, 3):
            lab[number].faults.rule(f"ip saddr {lab.network.addresses(4 - number)[1]} drop")
        time.sleep(SCENE_SECONDS)
        with lab[1].network(), chromium(profile) as page:
            page.call("Page.navigate", url=url)
            shows(page, "4 of 5 nodes", "Link 1 to node3 is down")
            page.screenshot(CHECKOUT / "docs/images/page.png", 1280, 570)
