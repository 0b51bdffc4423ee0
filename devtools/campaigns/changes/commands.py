"""The random choices: a cluster's first configuration, and the commands that change it."""

import re
from collections.abc import Callable
from dataclasses import dataclass

from devtools.campaigns.changes import files

HOSTS = range(1, 6)
SERVER = 6
LINKS = 3
QUORUM_OPTIONS = (
    {},
    {"two_node": "1"},
    {"auto_tie_breaker": "1"},
    {"expected_votes": None},
    {"wait_for_all": "1"},
    {"last_man_standing": "1", "last_man_standing_window": "1000"},
    {"two_node": "0"},
    {"auto_tie_breaker": "1", "auto_tie_breaker_node": "highest"},
    {"two_node": "1", "wait_for_all": "0"},
    {"allow_downscale": "1", "expected_votes": None},
    {"expected_votes_tracking": "1"},
)
"""None stands for the number of nodes."""
VOTING = r"quorum\.(two_node|expected_votes|device\..*)"


@dataclass
class Command:
    host: int
    line: str
    may_change: str
    """A pattern for the keys that the command may change or delete."""
    is_done: Callable[[dict], bool]
    """Tests whether the flattened settings contain the command's result."""
    leaver: int | None = None
    edit: dict | None = None
    """A manual edit to make to the host's file before the command."""
    status: int | None = None
    output: str = ""


def first_configuration(random, seed, addresses):
    """Return a cluster's initial configuration. Consecutive seeds cycle through all quorum options."""
    options = QUORUM_OPTIONS[seed % len(QUORUM_OPTIONS)]
    size = 2 if options.get("two_node") == "1" else random.choice((2, 3, 3, 4))
    links = range(random.choice((1, 2)))
    nodes = [
        {f"ring{link}_addr": addresses(host)[link] for link in links} | {"name": f"node{host}", "nodeid": str(host)}
        for host in HOSTS[:size]
    ]
    totem = {"version": "2", "cluster_name": "lab", "transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha256"}
    totem |= {"token": "3000", "token_coefficient": "0"} | random.choice(({}, {"config_version": "1"}))
    return {
        "totem": totem,
        "nodelist": {"node": nodes},
        "quorum": {"provider": "corosync_votequorum"} | {key: value or str(size) for key, value in options.items()},
        "logging": {"to_logfile": "yes", "logfile": "/var/log/corosync/output", "to_syslog": "no", "timestamp": "on"},
    }


class Chooser:
    """Makes commands for a cluster with these ``sections``. Many are unsafe, and must be refused."""

    def __init__(self, random, sections, addresses, absent):
        self.random = random
        self.sections = sections
        self.addresses = addresses
        self.absent = absent
        self.members = files.numbers(sections)
        self.links = [link for link in range(LINKS) if f"ring{link}_addr" in sections["nodelist"]["node"][0]]

    def choose(self, hosts):
        """Return a command for each of these hosts, such that none undoes another."""
        kinds = [self.node, self.node, self.node, self.link, self.key, self.device]
        kinds += [self.sync] * 2 if len(hosts) == 1 else []  # An edit by hand takes no lock.
        commands = []
        for host in hosts:
            kind = self.random.choice(kinds)
            commands.append(kind(host))
            kinds = [each for each in kinds if each != kind or kind == self.node]
        return commands

    def _consent(self):
        return self.random.choice(("", "", " --two-node"))

    def node(self, host):
        spare = [each for each in HOSTS if each not in self.members]
        others = [each for each in self.members if each != host]
        if self.random.random() < len(others) / (len(HOSTS) - 1):
            leaver = self.random.choice(others)
            line, keys = f"node remove node{leaver}{self._consent()}", rf"{VOTING}|nodelist\.node{leaver}\..*"
            return Command(host, line, keys, lambda found: f"nodelist.node{leaver}.name" not in found, leaver)
        joiner = self.random.choice(spare)
        line = f"node add node{joiner}={','.join(self.addresses(joiner)[link] for link in self.links)}{self._consent()}"
        return Command(
            host,
            line,
            VOTING,
            lambda found: found.get(f"nodelist.node{joiner}.quorum_votes", "1") == "1" and f"nodelist.node{joiner}.name" in found,
        )

    def link(self, host):
        link = self.random.randrange(LINKS)
        pattern = rf"nodelist\.\w+\.ring{link}_addr"

        def exists(found):
            return any(re.fullmatch(pattern, key) for key in found)

        if link in self.links:
            return Command(host, f"link remove {link}", pattern, lambda found: not exists(found))
        addresses = " ".join(f"node{each}={self.addresses(each)[link]}" for each in self.members)
        return Command(host, f"link add --link {link} {addresses}", "", exists)

    def key(self, host):
        return Command(host, "key rotate --ssh", "key", lambda _: True)

    def device(self, host):
        if "device" in self.sections["quorum"]:
            return Command(host, f"device remove{self._consent()}", VOTING, lambda found: "quorum.device.model" not in found)
        option = f" --algorithm {self.random.choice(('ffsplit', 'lms'))}" if len(self.members) % 2 else ""
        line = f"device add node{SERVER}={self.addresses(SERVER)[0]}{option}"
        return Command(host, line, VOTING, lambda found: "quorum.device.model" in found)

    def sync(self, host):
        before = files.flat(self.sections)
        nodes, quorum = self.sections["nodelist"]["node"], self.sections["quorum"]
        kind = self.random.choice(("timer", "votes", "option", "expected", *["nodes"] * 3 * bool(self.absent)))
        if kind == "timer":
            self.sections["totem"]["join"] = str(self.random.randrange(51, 100))
        elif kind == "votes":
            self.random.choice(nodes)["quorum_votes"] = str(self.random.randint(1, 3))
        elif kind == "expected":
            quorum["expected_votes"] = str(self.random.randint(1, len(nodes) + 1))
        elif kind == "nodes":
            nodes[:] = [node for node, each in zip(nodes, self.members, strict=True) if each not in self.absent]
        else:
            option = self.random.choice(("two_node", "wait_for_all", "auto_tie_breaker", "last_man_standing"))
            quorum[option] = "0" if quorum.get(option) == "1" else "1"
        after = files.flat(self.sections)
        changed = [key for key in before if before[key] != after.get(key)]
        wanted = {key: value for key, value in after.items() if key != "totem.config_version"}
        keys = "|".join(map(re.escape, changed))
        return Command(host, "config sync", keys, lambda found: wanted.items() <= found.items(), edit=self.sections)
