"""Checks that a valid configuration starts, reloads and carries a 1 MB message, with any number at its bounds."""

import copy
import os
import tempfile
from contextlib import suppress
from pathlib import Path

import yaml

from coroipc.errors import TryAgain
from corosyncctl.cluster.in_force import quorum_contradiction
from corosyncd.config import schema
from corosyncd.config.kinds import RANGES, Dscp, Whole
from corosyncd.config.knet_settings import COMPRESSION_LEVELS
from corosyncd.config.load import HostFacts, load
from corosynclab import Lab, wait_until
from libcfg import Cfg
from libcpg import Cpg, Deliver

BASE = {
    "totem": {"version": 2, "transport": "knet", "crypto_cipher": "aes256", "crypto_hash": "sha512", "key": "k" * 200},
    "nodelist": {"node": [{"nodeid": 1, "name": "node1"}, {"nodeid": 2, "name": "node2"}]},
    "quorum": {"provider": "corosync_votequorum"},
}
NUMERIC = {
    f"{path}.{name}": RANGES[kind.stored] if isinstance(kind, Whole) else (0, 255)
    for path, section in schema.SECTIONS.items()
    for name, kind in section.kinds().items()
    if isinstance(kind, Whole | Dscp) and path != "engines"  # A service id needs an engine to load.
}
CLEAR = {"totem.crypto_cipher": "none", "totem.crypto_hash": "none"}
UDP = CLEAR | {"totem.transport": "udp", "totem.cluster_name": "bounds"}
COMPANIONS: dict[str, list[dict]] = {
    "totem.knet_compression_level": [{"totem.knet_compression_model": model} for model in COMPRESSION_LEVELS],
    "totem.knet_compression_threshold": [{"totem.knet_compression_model": "zlib"}],
    "totem.max_network_delay": [{"totem.heartbeat_failures_allowed": 2}],
    "totem.netmtu": [{}, CLEAR | {"totem.transport": "udpu"}],
    "totem.downcheck": [UDP],
    "totem.interface.ttl": [UDP],
    "totem.interface.mcastport": [{}, UDP],
    "quorum.last_man_standing_window": [{"quorum.last_man_standing": 1}],
    **{key: [{"quorum.device.model": "net"}] for key in NUMERIC if key.startswith("quorum.device.")},
}
"""Settings without which a number would have no effect."""


def sections(values, addresses=("10.84.0.1", "10.84.0.2")):
    """Return BASE with these keys set; those of a node go to the second one."""
    result = copy.deepcopy(BASE)
    for node, address in zip(result["nodelist"]["node"], addresses, strict=True):
        node["ring0_addr"] = address
    for key, value in values.items():
        *path, name = key.split(".")
        section = result
        for part in path:
            section = section.setdefault(part, {})
        (section[-1] if isinstance(section, list) else section)[name] = value
    return result


def accepted(values):
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "corosync.yaml")
        path.write_text(yaml.safe_dump(sections(values)))
        host = HostFacts(name=lambda: "node1", addresses=list, is_elsewhere=lambda _: False, state_directory=lambda: folder)
        loaded = load(str(path), host=host)
    return not loaded.errors and not quorum_contradiction(loaded)


def extreme(key, limit, others):
    """Return the accepted value that is nearest to ``limit``, by bisection."""
    if accepted(others | {key: limit}):
        return limit
    good = next(value for value in (2, 100, 2000, 1 << 20, 1, 0) if accepted(others | {key: value}))
    while abs(limit - good) > 1:
        middle = min((good + limit) // 2, 4 * good + 1)  # Most limits are far below that of the type.
        good, limit = (middle, limit) if accepted(others | {key: middle}) else (good, middle)
    return good


def succeeds(call, *arguments):
    with suppress(TryAgain):
        call(*arguments)
        return True
    return False


def check(values):
    """Raises LabError or CorosyncError if two nodes with these values violate the property."""
    message = os.urandom(500_000).hex().encode()
    with Lab(2, namespaces=True) as lab:
        for node in lab:
            lab.configure(node, **sections(values, [each.address for each in lab]))
            node.start()
        with lab[1].connect(Cpg) as sender, lab[2].connect(Cpg) as receiver, lab[1].connect(Cfg) as cfg:
            wait_until(lambda: (ring := lab[1].membership()) and len(ring.members) == 2, "a ring of two", lab.logs)
            for cpg in (receiver, sender):
                wait_until(lambda cpg=cpg: succeeds(cpg.join, "bounds"), "the join", lab.logs)
            wait_until(lambda: succeeds(cfg.reload_configuration), "the reload", lab.logs)
            wait_until(lambda: succeeds(sender.mcast, message), "the multicast", lab.logs)
            wait_until(
                lambda: any(isinstance(event, Deliver) and event.data == message for event in receiver.events(0.0)),
                "the message",
                lab.logs,
            )


def extremes(key):
    """Yield settings with a key at its smallest, smallest positive and largest value; 0 often selects the default."""
    for others in COMPANIONS.get(key, [{}]):
        for value in sorted({extreme(key, limit, others) for limit in (1, *NUMERIC[key])}):
            yield others | {key: value}
