"""A cluster's configuration, and the random edits that an administrator makes to it."""

import copy
from dataclasses import dataclass, field

NETWORKS = 4
PERMANENT = (1, 2, 3)
OPTIONAL = 4
"""The node that may be added and removed. It runs whenever it is listed."""
NEVER_STARTED = 5


@dataclass
class Configuration:
    votes: dict = field(default_factory=lambda: dict.fromkeys(PERMANENT, 1))
    """By node id, for every listed node."""
    networks: dict = field(default_factory=lambda: {0: 0})
    """By link number."""
    interfaces: dict = field(default_factory=dict)
    totem: dict = field(default_factory=lambda: {"transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha256"})
    key: bytes = field(default=bytes(range(256)), repr=False)
    stop_first: bool = False
    """Whether a removed node is stopped before the reload, or after it."""

    @property
    def running(self):
        return sorted(self.votes.keys() - {NEVER_STARTED})

    def sections(self, addresses):
        """Return the arguments of ``Lab.configure``; ``addresses(node)`` lists a node's address on each network."""
        nodes = [
            {"name": f"node{node}", "nodeid": node, "quorum_votes": votes}
            | {f"ring{link}_addr": addresses(node)[network] for link, network in sorted(self.networks.items())}
            for node, votes in sorted(self.votes.items())
        ]
        interfaces = [{"linknumber": link} | values for link, values in sorted(self.interfaces.items()) if values]
        return {"totem": self.totem | {"interface": interfaces}, "nodelist": {"node": nodes}}


def _change(random, section, name, values):
    """Give a key a different one of these values; None deletes it."""
    section[name] = random.choice([value for value in values if value != section.get(name)])
    if section[name] is None:
        del section[name]


def _free_network(random, new):
    return random.choice(sorted(set(range(NETWORKS)) - set(new.networks.values())))


def nodes(random, new):
    node = random.choice((OPTIONAL, OPTIONAL, NEVER_STARTED))
    new.stop_first = random.random() < 0.5
    if new.votes.pop(node, None) is None:
        new.votes[node] = 1


def links(random, new):
    link = random.choice([link for link in range(3) if {link} != new.networks.keys()])
    new.interfaces.pop(link, None)
    if new.networks.pop(link, None) is None:
        new.networks[link] = _free_network(random, new)


def addresses(random, new):
    new.networks[random.choice(sorted(new.networks))] = _free_network(random, new)


def priorities(random, new):
    interface = new.interfaces.setdefault(random.choice(sorted(new.networks)), {})
    _change(random, interface, "knet_link_priority", (None, 0, 1, 5, 255))


def votes(random, new):
    for node in random.sample(PERMANENT, random.randint(1, 2)):
        _change(random, new.votes, node, (1, 2, 3))


def timers(random, new):
    choices = {"token": (4000, 5000), "token_coefficient": (0, 300), "consensus": (9000,), "join": (60, 90), "max_messages": (9,)}
    name = random.choice(sorted(choices))
    _change(random, new.totem, name, (None, *choices[name]))


def pings(random, new):
    interface = new.interfaces.setdefault(random.choice(sorted(new.networks)), {})
    _change(random, interface, "knet_ping_interval", (300, 400, 500))
    _change(random, interface, "knet_ping_timeout", (2500, 3000))


def mtu(random, new):
    _change(random, new.totem, "knet_mtu", (None, 900, 1200, 1400))


def crypto(random, new):
    """Never a hash alone: after a switch to that, upstream can drop all of its links when it next measures their MTU."""
    pairs = (("aes256", "sha256"), ("aes128", "sha1"), ("aes192", "sha512"), ("aes256", "sha384"), ("none", "none"))
    new.totem["crypto_cipher"], new.totem["crypto_hash"] = random.choice(pairs)
    new.key = random.randbytes(256)


def compression(random, new):
    """Never zstd: libknet crashes on a zstd packet that arrives after it has switched to another model."""
    _change(random, new.totem, "knet_compression_model", (None, "zlib", "lz4", "lz4hc", "bzip2", "lzma"))
    _change(random, new.totem, "knet_compression_level", (None, 1, 3))


def typo(random, new):
    new.totem["token"] = random.choice(("10s", "-1"))


EDITS = (nodes, nodes, links, links, addresses, priorities, votes, timers, pings, mtu, crypto, compression, typo)
REFUSED = (addresses, typo)


def edited(random, configuration, edit):
    """Return a copy of the configuration after one edit."""
    new = copy.deepcopy(configuration)
    edit(random, new)
    return new
