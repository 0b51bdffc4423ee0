"""Reloads a node's file, and measures the effect on its ring and links."""

from unittest.mock import Mock

import yaml

from corosyncd.config.ring_parameters import derive
from corosyncd.daemon.runtime.knet_control import KnetControl
from corosyncd.daemon.runtime.reload import file_keys, totem_settings
from corosyncd.executive.reload_plan import plan, refusals
from corosynclab.lab import merged
from tests.support.config_files import load_text


def node(number, links=(0, 1)):
    return {"nodeid": number, "name": f"node{number}"} | {f"ring{link}_addr": f"10.{link}.0.{number}" for link in links}


BASE = {
    "totem": {"version": 2, "crypto_cipher": "none"},
    "nodelist": {"node": [node(1), node(2), node(3)]},
    "quorum": {"provider": "corosync_votequorum"},
}


class File:
    """A node's configuration file and its map."""

    def __init__(self, folder):
        self.folder = folder
        self.outcome = self.load()
        self.keys = dict(self.outcome.keys)

    def load(self, **sections):
        return load_text(self.folder, yaml.safe_dump(merged(BASE, sections)))

    def refusals(self, outcome):
        return refusals(outcome, self.keys, self.outcome.links, (1, 2, 3))

    def reload(self, **sections):
        outcome = self.load(**sections)
        assert self.refusals(outcome) == []
        self.keys = plan(self.keys, dict(outcome.keys)).applied_to(self.keys) | file_keys(outcome)
        self.outcome = outcome
        return derive(totem_settings(self.keys.items()), 3)


def sent(cluster, kind, number=1):
    return [at for at, _receiver, frame in cluster[number].sent if frame[3] == kind]


def link(network, number=0):
    return network.nodes[1].hosts[2].links[number]


def seconds_until(network, condition):
    start = network.now
    while not condition() and network.now < start + 60:
        network.run(0.1)
    return network.now - start


def time_to_go_down(network):
    network.lose = lambda *_: True
    return seconds_until(network, lambda: not link(network).connected)


def reload_knet(file, network, totem):
    published = file.reload(totem=totem).published
    transport = Mock(configure=lambda config, *_: network.nodes[1].configure(config, network.now))
    KnetControl(transport).apply_settings(file.outcome, file.keys, published)
