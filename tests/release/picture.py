"""Retakes the picture of the live page in the README and the manual, as a part of ``make samples``."""

import tempfile
import time
from pathlib import Path

from devtools.campaigns.changes.hosts import hosts
from devtools.campaigns.plugs.site import Site
from devtools.stack.installation import create, fence_device, service
from tests.release.cache import CHECKOUT
from tests.support.browser import chromium
from tests.support.live_page import shows

SCENE_SECONDS = 25
"""How long each state lasts, so that the timeline and the plots have something to show."""


def retake():
    """Show two nodes with a service. One of their links is down, and the spare is in standby."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder, hosts(2, Path(folder), links=2) as pair:
        site, (first, second) = Site(pair, lambda _text: None), pair
        site.names = {host: host.name for host in pair}
        for host in pair:
            host.reinstall(with_example=False)
            host.install_reader()
            host.systemctl("enable", "pacemaker")
        addresses = {host: site.lab.network.addresses(host.node.number) for host in pair}
        nodes = " ".join(f"{host.name}={','.join(own)}" for host, own in addresses.items())
        site.shell(first, f"corosyncctl setup --name shop --two-node {nodes}; corosyncctl start --all")
        first.node.popen("env", f"PATH={site.cluster.path}", "corosyncctl", "serve")
        for host in pair:
            create(first, "resources", fence_device(f"fence-{host}", host.name, 60, port=host.name))
        create(first, "resources", service("web"))
        site.shell(first, "crm_standby --node node2 --update on")
        site.settle(pair)
        time.sleep(SCENE_SECONDS)
        for host, peer in ((first, second), (second, first)):
            host.node.faults.rule(f"ip saddr {addresses[peer][1]} drop")
        time.sleep(SCENE_SECONDS)
        with first.node.network(), chromium(Path(folder, "profile")) as page:
            page.call("Page.navigate", url="http://127.0.0.1:9665/")
            shows(page, "web on node1", "node2 is in standby", "Link 1 to node2 is down")
            page.screenshot(CHECKOUT / "docs/images/page.png", 1280, 370)
