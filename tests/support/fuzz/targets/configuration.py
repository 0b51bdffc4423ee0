"""Fuzzes the parsing, validation and resolution of configuration files in both formats.

Claims: every error has a message and an exit status. The result survives serialisation between the helper and the daemon. A valid
file yields timers and log settings, and the map accepts all its keys.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable
from dataclasses import asdict
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from msgpack import packb

from coroipc.syscalls import memfd_create
from corosyncd.config import helper
from corosyncd.config.load import HostFacts, load
from corosyncd.config.ring_parameters import derive
from corosyncd.icmap.config_map import ConfigMap
from corosyncd.log.settings import from_keys
from tests.support.config_files import MINIMAL
from tests.support.fuzz.target import claim

EXAMPLE: Final = Path(__file__).resolve().parents[4] / "etc" / "corosync.yaml.example"
COROSYNC_CONF: Final = """\
totem {
  version: 2
  transport: udpu
  token: 5000
  interface {
    linknumber: 0
    mcastport: 5405
    member {
      memberaddr: 10.84.0.1
    }
  }
}
nodelist {
  node {
    ring0_addr: 10.84.0.1
    name: node1
    nodeid: 1
  }
}
quorum.device {
  model: net
  votes: 1
}
quorum {
  provider: corosync_votequorum
}
logging {
  debug: off
  logger_subsys {
    subsys: QB
    debug: on
    debug: off
  }
  logging_daemon {
    name: corosync
    subsys: TOTEM
    to_syslog: yes
  }
}
uidgid {
  uid: 7
  gid: haclient
}
# comment
service: {
}
: }
"""
LARGEST_FILE: Final = 6000
"""Maximum input size in bytes. Parsing YAML takes about 1 ms per 100 bytes."""
STRICT, WITHOUT_HINT = 1, 2
"""Flags in an input's first byte."""
SECTIONS: Final = (
    "totem: {version: 2, transport: udpu, token: 5000, interface: [{linknumber: 0, mcastport: 5405}]}\n",
    "system: {sched_rr: no, local_node: 2, state_dir: /tmp, instance: two, client_queue_limit: 1000000}\n",
    "quorum: {provider: corosync_votequorum, expected_votes: 2, two_node: 1, device: {model: net, votes: 1}}\n",
    "logging: {to_syslog: no, timestamp: hires, format: json, logger_subsys: [{subsys: TOTEM, debug: on}]}\n",
    "uidgid: [{uid: [haclient, 7]}, {gid: haclient}]\nresources: {watchdog_device: off}\n",
    "engines: [{name: toy, import: 'toy.engine:Engine', id: 9, crash_policy: leave}]\n",
    "nodelist: {node: [{ring0_addr: 10.84.0.1, nodeid: 1, ring1_addr: a.b, quorum_votes: 3}, {ring0_addr: '::1', nodeid: 2}]}\n",
    "a: &x [b]\nc: *x\n",
    "totem {\n  version: 2\n}\n",
    "---\n{}\n---\n[]\n",
    "'\\ud800': !!binary aGk=\n? {a: b}\n: >-\n  folded\n",
)


class ConfigurationTarget:
    """Input: flags, then the file's content."""

    def __init__(self) -> None:
        self.dropped: Counter[str] = Counter()
        self._file = memfd_create("configuration")
        self._path = f"/proc/self/fd/{self._file}"
        example = EXAMPLE.read_text()
        files = [MINIMAL, *(MINIMAL + section for section in SECTIONS), *SECTIONS, *example.split("\n\n"), example, COROSYNC_CONF]
        self.seeds = [bytes((flags,)) + file.encode() for flags in (0, STRICT, WITHOUT_HINT) for file in files]
        self._host = HostFacts(
            name=lambda: "node1",
            addresses=lambda: ["10.84.0.1"],
            is_elsewhere=lambda address: False,
            resolver=lambda ip_version: _Numeric(),
            user_id={"haclient": 90}.__getitem__,
            group_id={"haclient": 91}.__getitem__,
            state_directory=lambda: "/tmp",
        )

    def run(self, data: bytes) -> None:
        """Load one file."""
        flags, content = (data[0] if data else 0), data[1:LARGEST_FILE]
        os.ftruncate(self._file, 0)
        os.pwrite(self._file, content, 0)
        loaded = load(self._path, strict=bool(flags & STRICT), hint="" if flags & WITHOUT_HINT else "1", host=self._host)
        for problem in loaded.errors:
            claim(problem.status > 0 and bool(problem.message), f"an error has a status and a text: {problem}")
            self.dropped[f"exit status {problem.status}"] += 1
        self.dropped["warning"] += len(loaded.warnings)
        answer = helper.decode(self._path, packb(asdict(loaded), unicode_errors="surrogateescape"))
        claim(answer.errors == loaded.errors and answer.keys == loaded.keys, f"the answer arrives as sent: {answer.errors}")
        if not loaded.errors:
            derive(answer.settings["totem"], answer.settings["node_count"])
            from_keys(answer.keys, "/tmp")
            space = ConfigMap()
            refused = [name for name, value in answer.keys if space.set(name, value, client=False)[0] != 1]
            claim(not refused, f"the map takes every key of a good file: {refused}")


class _Numeric:
    """A resolver that accepts only numeric addresses."""

    def prepare(self, names: Iterable[str]) -> None:
        pass

    def addresses(self, name: str) -> list[str]:
        found = self.lookup(name)
        return [found] if found else []

    def reverse(self, address: str) -> str | None:
        return None

    def lookup(self, name: str) -> str | None:
        try:
            return str(ip_address(name))
        except ValueError:
            return None
