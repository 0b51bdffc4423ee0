"""The distribution's unmodified tools give the same output on identically configured corosyncd and upstream rings.

Values that must vary are masked (dates, ring ids, pids, connection pointers, the lab's number in addresses) or are counters.
Intentional differences are listed with their reasons, and an obsolete entry fails the test too.
"""

from __future__ import annotations

import contextlib
import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from corosyncd import VERSION
from corosynclab import DEADLINE, Lab, Node, wait_until
from devtools.lab.transcripts import Member
from libvotequorum import ExpectedVotesNotification, Track, Votequorum
from tests.interop.clients import NODES
from tests.interop.labs import running_lab, upstream_is_3_2
from tests.interop.tool_output import CFG, CMAP, CPG, QUORUM, dump, mask

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

TOKEN_MS = 1000
SCRIPTS = Path(sys.executable).parent
KEYS_OF_A_CONNECTION = 13
LONG_KEY = "lab." + "k" * 252
LONG_VALUE = "v" * 16385
NEWER_KEY = re.compile(r"^runtime\.config\.totem\.interface\.\d\.mcastport .*\n", re.MULTILINE)
"""Corosync has this key since 3.1.10."""


@dataclass(frozen=True)
class Pair:
    """The two rings."""

    upstream: Lab
    corosyncd: Lab

    def both(self, act: Callable[[Node], str], node: int = 1) -> tuple[str, str]:
        """The same done on a node of either ring: (upstream's outcome, corosyncd)."""
        return act(self.upstream[node]), act(self.corosyncd[node])


@pytest.fixture(scope="module")
def pair() -> Iterator[Pair]:
    """Two rings of three nodes."""
    totem = {"token": TOKEN_MS}
    with running_lab(len(NODES), upstream=NODES, totem=totem) as upstream, running_lab(len(NODES), totem=totem) as corosyncd:
        yield Pair(upstream, corosyncd)


@pytest.fixture(scope="module")
def groups(pair: Pair, program: Path) -> Iterator[dict[int, str]]:
    """Members of groups, in the same order in both rings: their pids with a name for each that is the same in both."""
    names: dict[int, str] = {}
    with contextlib.ExitStack() as stack:
        for lab in (pair.upstream, pair.corosyncd):
            for position, (node, group) in enumerate(
                ((1, "first"), (2, "first"), (1, "first"), (3, "other one"), (2, "t\\b\tü"))
            ):
                member = Member(lab[node], group, program)
                stack.callback(member.discard)
                member.wait_joined()
                names[member.process.pid] = f"pid{position}"
        yield names


def outcome(done: subprocess.CompletedProcess[str], lab: Lab) -> str:
    """All that a caller of a command can see, for comparison."""
    return f"exit status {done.returncode}\n-- output\n{mask(done.stdout, lab)}-- errors\n{mask(done.stderr, lab)}"


def run(node: Node, *commands: tuple[str, ...]) -> str:
    """The outcomes of commands, each begun when the one before is in force."""
    text = ""
    for command in commands:
        change = SETS_VOTES.search(" ".join(command))
        with node.connect(Votequorum) if change else contextlib.nullcontext() as votequorum:
            if votequorum is not None:
                votequorum.trackstart(flags=Track.CHANGES_ONLY)
            done = node.run(*command, check=False)
            if votequorum is not None and change is not None and done.returncode == 0:
                wait_votes(votequorum, *(int(value or 0) for value in change.groups()))
        text += outcome(done, node.lab)
    return text


SETS_VOTES = re.compile(rf"{QUORUM} (?:-n (\d+) -v (\d+)|-e \d+)$")


def wait_votes(votequorum: Votequorum, number: int, votes: int) -> None:
    """Until the ring has delivered what corosync-quorumtool has sent: it does not wait for that itself."""
    if number:
        wait_until(lambda: votequorum.getinfo(number).votes == votes, f"{votes} votes of node {number}")
    else:  # The number may be the same as before.
        assert any(isinstance(event, ExpectedVotesNotification) for event in votequorum.events(DEADLINE))


def words(command: str) -> tuple[str, ...]:
    """A row of the table as words; ``␣`` stands for a blank inside one of them."""
    return tuple(word.replace("␣", " ") for word in command.split())


# What is read, and what is refused: each row leaves the rings as they were.

COMMANDS = [
    f"{QUORUM} -s",
    f"{QUORUM}",
    f"{QUORUM} -l",
    f"{QUORUM} -p",
    f"{QUORUM} -p -s",
    f"{QUORUM} -i",
    f"{QUORUM} -l -i",
    f"{QUORUM} -siH",  # Proxmox
    f"{QUORUM} -l -a",
    f"{QUORUM} -l -o a",
    f"{QUORUM} -l -o i",
    f"{QUORUM} -l -o n",
    f"{QUORUM} -o z",
    f"{QUORUM} -e 0",
    f"{QUORUM} -e abc",
    f"{QUORUM} -e 1",  # would make the ring quorate with one node: refused by the daemon
    f"{QUORUM} -v -1",
    f"{QUORUM} -n x",
    f"{QUORUM} -n 99 -v 1",
    f"{QUORUM} -f",
    f"{QUORUM} -V",
    f"{QUORUM} -h",
    f"{QUORUM} -Z",
    f"{CFG} -s",
    f"{CFG} -s -b",
    f"{CFG} -s -i 10.82.0.1",
    f"{CFG} -n",
    f"{CFG}",
    f"{CFG} -h",
    f"{CFG} -x",
    f"{CFG} -a 1",
    f"{CFG} -a 3",
    f"{CFG} -a 9",
    f"{CFG} -a abc",
    f"{CFG} -k 0",
    f"{CFG} -k 99",
    f"{CFG} -L",
    f"{CMAP} -h",
    f"{CMAP} -x",
    f"{CMAP} -g totem.version totem.cluster_name",
    f"{CMAP} -q -g totem.version",
    f"{CMAP} -b -g totem.version",
    f"{CMAP} -g totem.version nosuch totem.transport",
    f"{CMAP} totem.v",
    f"{CMAP} nosuch",
    f"{CMAP} nosuch totem.v",
    f"{CMAP} nodelist.",
    f"{CMAP} -q nodelist. quorum.",
    f"{CMAP} -b runtime.config",
    f"{CMAP} runtime.config.totem.token",  # crmsh relies on the order of the answers
    f"{CMAP} -g nosuch",
    f"{CMAP} -g te",
    f"{CMAP} -d nosuch",
    f"{CMAP} -d totem.version",
    f"{CMAP} -D totem.version",
    f"{CMAP} -D nosuch",
    f"{CMAP} -s totem.version u32 2",
    f"{CMAP} -s nodelist.node.0.name str x",
    f"{CMAP} -s runtime.config.totem.token u32 5",
    f"{CMAP} -s uidgid.config.uid.0 u8 1",
    f"{CMAP} -s config.reload_in_progress u8 0",
    f"{CMAP} -s quorum.wait_for_all u8 1",
    f"{CMAP} -s te u8 1",
    f"{CMAP} -s lab,x u8 1",
    f"{CMAP} -s {LONG_KEY} u8 1",
    f"{CMAP} -s lab.x str {LONG_VALUE}",
    f"{CMAP} -s lab.x bin /dev/null",
    f"{CMAP} -s lab.x u8 300",
    f"{CMAP} -s lab.x u8 abc",
    f"{CMAP} -s lab.x foo 1",
    f"{CMAP} -s lab.x u8",
    f"{CMAP} -s",
    f"{CMAP} -g",
    f"{CMAP} -t",
    f"{CMAP} -m foo",
    f"{CMAP} -C foo",
    f"{CMAP} -p /nosuch",
    f"{CMAP} -m stats -g stats.srp.nosuch",
    f"{CMAP} -m stats -s stats.srp.mcast_rx u64 1",
    f"{CMAP} -m stats -d stats.srp.mcast_rx",
    f"{CMAP} -m stats -s stats.clear.foo u8 1",
    f"{CMAP} -m stats -g stats.clear.all",
    f"{CPG} -h",
    f"{CPG} -x",
]


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command[:60])
def test_a_command_cannot_tell_the_rings_apart(pair: Pair, command: str) -> None:
    upstream, corosyncd = pair.both(lambda node: run(node, words(command)))
    assert NEWER_KEY.sub("", corosyncd) == NEWER_KEY.sub("", upstream)


OWN_WORDS = ("-h", f"{CFG}", f"{QUORUM} -Z")
"""Help texts are our own."""


def own(command: tuple[str, ...]) -> tuple[str, ...]:
    """The same command of this project's: its script stands beside the interpreter."""
    return (str(SCRIPTS / command[0]), *command[1:])


def same(node: Node, *commands: str) -> None:
    """Both programs, on the same daemon: the same output, streams and exit status."""
    upstream = run(node, *map(words, commands))
    assert run(node, *(own(words(command)) for command in commands)).replace(f"{SCRIPTS}/", "") == upstream


@pytest.mark.parametrize("command", [each for each in COMMANDS if not each.endswith(OWN_WORDS)], ids=lambda command: command[:60])
def test_the_commands_of_both_projects_say_the_same(pair: Pair, command: str) -> None:
    if command == f"{QUORUM} -V" and upstream_is_3_2():
        pytest.skip("our commands report the version of the distribution's Corosync")
    same(pair.upstream[1], command)


def test_corosyncctl_shows_the_same_on_either_daemon(pair: Pair) -> None:
    commands = (own(("corosyncctl", "status")), own(("corosyncctl", "map", "list", "totem.")))
    upstream, corosyncd = pair.both(lambda node: run(node, *commands))
    (theirs, masked), ours = (re.subn(r"ring 1\.\S+|Retransmits: .*", "", text) for text in (upstream, corosyncd))
    assert ours == (theirs, masked)
    assert masked == 2, "the ring id and the frame counts depend on timing"
    assert "3 of 3 nodes · quorate: 3 votes of 3, 2 needed" in upstream


def test_the_doctor_finds_the_same_on_either_daemon(pair: Pair) -> None:
    def findings(node: Node) -> dict[str, tuple[str, str]]:
        report = json.loads(node.run(*own(("corosyncctl", "doctor", "--json", "-c", str(node.file))), check=False).stdout)
        return {
            each["rule"]: (each["result"], re.sub(r"/\S+ is valid|round trip .*|\d+ MiB", "", each["measured"]))
            for each in report["findings"]
            if each["rule"] not in ("priority", "memory", "losses")
        }

    upstream, corosyncd = pair.both(findings)
    assert upstream["configuration"] == ("pass", ", and in effect")
    assert corosyncd.pop("confinement") == ("pass", "in force: no_new_privs, landlock, capabilities and seccomp")
    assert "this daemon has none" in upstream.pop("confinement")[1]
    assert corosyncd.pop("version")[1].startswith(f"corosyncd {VERSION} is running")
    assert re.match(r"Corosync 3\.[\d.]+ is running", upstream.pop("version")[1])
    assert corosyncd.pop("quarantine")[0] == "pass"
    assert "Corosync does not know" in upstream.pop("quarantine")[1]
    assert (corosyncd.pop("log")[0], upstream.pop("log")[0]) == ("pass", "unknown")  # The lab's Corosync has no log file.
    # Only corosyncd's lab has a YAML file, which the installed tools may be unable to read.
    needs_corosync_conf = upstream.pop("format") != ("pass", "no installed program needs corosync.conf")
    assert corosyncd.pop("format")[0] == ("warn" if needs_corosync_conf else "pass")
    assert corosyncd == upstream


def test_without_a_daemon_the_commands_of_both_projects_say_the_same() -> None:
    for command in (f"{QUORUM} -s", f"{CMAP} totem.", f"{CFG} -s", f"{CFG} -R", f"{CFG} -L", f"{CFG} -k 2", f"{CFG} -H", CPG):
        # A network namespace of its own has no daemon's sockets.
        upstream, corosyncd = (
            subprocess.run(("unshare", "-n", *each), capture_output=True, check=False, timeout=DEADLINE)
            for each in (words(command), own(words(command)))
        )
        assert (corosyncd.returncode, corosyncd.stdout, corosyncd.stderr) == (
            upstream.returncode,
            upstream.stdout,
            upstream.stderr,
        )


@pytest.mark.parametrize("command", [f"{QUORUM} -s", f"{CMAP} totem.", f"{CFG} -s", f"{CFG} -R", CPG])
def test_a_user_without_permission_is_refused_in_the_same_words(pair: Pair, command: str) -> None:
    nobody = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
    upstream, corosyncd = pair.both(lambda node: run(node, (*nobody, *words(command))))
    assert corosyncd == upstream


# What changes something, with what shows the change. The last command of each row undoes it.

SEQUENCES = {
    "every type of value": [
        *(f"{CMAP} -s lab.{kind} {kind} {value}" for kind, value in (("u8", 255), ("u16", 65535), ("u32", 7), ("flt", 1.5))),
        *(f"{CMAP} -s -- lab.{kind} {kind} -1" for kind in ("i8", "i16", "i32", "i64", "dbl")),
        f"{CMAP} -s lab.u64 u64 18446744073709551615",
        f"{CMAP} -s lab.str str some␣words",
        f"{CMAP} -s lab.bin bin /etc/hostname",
        f"{CMAP} lab.",
        f"{CMAP} -b lab.",
        f"{CMAP} -q lab.",
        f"{CMAP} -d lab.u8 lab.u8 lab.u16",
        f"{CMAP} lab.u",
        f"{CMAP} -D lab.",
    ],
    "a key changes its type": [
        f"{CMAP} -s lab.key u8 1",
        f"{CMAP} -s lab.key str one",
        f"{CMAP} -g lab.key",
        f"{CMAP} -d lab.key",
        f"{CMAP} -g lab.key",
    ],
    "keys that look read-only and are not": [
        f"{CMAP} -s quorum.lab u8 1",
        f"{CMAP} -s runtime.members.7.ip str x",
        f"{CMAP} -s resources.lab u8 1",
        f"{CMAP} -d quorum.lab runtime.members.7.ip resources.lab",
    ],
    # It is switched off before it is deleted: upstream still reads the old value of a key that is being deleted.
    "two_node on a running ring": [
        f"{CMAP} -s quorum.two_node u8 1",
        f"{QUORUM} -s",
        f"{CMAP} -s quorum.two_node u8 0",
        f"{QUORUM} -s",
        f"{CMAP} -d quorum.two_node",
        f"{QUORUM} -s",
    ],
    "statistics are cleared": [f"{CMAP} -C {what}" for what in ("ipc", "totem", "knet", "schedmiss", "all")],
    "votes of another node": [
        f"{QUORUM} -n 2 -v 2",
        f"{QUORUM} -s",
        f"{QUORUM} -n 2 -v 0",
        f"{QUORUM} -s",
        f"{QUORUM} -n 2 -v 1",
        f"{QUORUM} -e 3",
        f"{QUORUM} -s",
    ],
    "expected votes": [f"{QUORUM} -e 5", f"{QUORUM} -s", f"{QUORUM} -e 3", f"{QUORUM} -s"],
}


@pytest.mark.parametrize("sequence", SEQUENCES)
def test_a_change_and_what_shows_it(pair: Pair, sequence: str) -> None:
    upstream, corosyncd = pair.both(lambda node: run(node, *map(words, SEQUENCES[sequence])))
    assert corosyncd == upstream
    same(pair.corosyncd[1], *SEQUENCES[sequence])


def test_a_file_of_cmap_commands(pair: Pair, tmp_path: Path) -> None:
    file = tmp_path / "commands"
    file.write_text("# a comment\n\nlab.a u32 7\nlab.b str word\n^lab.a\n^nosuch\nlab.d u8 1\n^^lab.d\nlab.c u8\nlab.e u8 1\n")
    upstream, corosyncd = pair.both(lambda node: run(node, (CMAP, "-p", str(file)), (CMAP, "lab."), (CMAP, "-D", "lab.")))
    assert corosyncd == upstream
    same(pair.corosyncd[1], f"{CMAP} -p {file}", f"{CMAP} lab.", f"{CMAP} -D lab.")


@pytest.mark.parametrize("options", ["", "-e", "-d:", "-n", "-n -d,", "-n -e"])
def test_groups_are_listed_in_the_same_order(pair: Pair, groups: dict[int, str], options: str) -> None:
    def listed(node: Node) -> str:
        return re.sub(r"\b\d+\b", lambda number: groups.get(int(number[0]), number[0]), run(node, (CPG, *options.split())))

    upstream, corosyncd = (re.sub(" +pid", " pid", text) for text in pair.both(listed))
    assert corosyncd == upstream
    assert "first" in corosyncd
    same(pair.corosyncd[1], f"{CPG} {options}")


# Watching.


class Watcher:
    """A cmapctl that watches; told to quit at the end of its block."""

    def __init__(self, node: Node, options: str, program: str = CMAP) -> None:
        """Watches already."""
        self.lab = node.lab
        self.lines: list[str] = []
        self.unmasked = ""
        """The last line, before masking."""
        self.status: int | None = None
        self._process = node.popen("stdbuf", "-oL", program, *options.split())
        self.read_until('Type "q" to finish')

    def read_until(self, pattern: str) -> None:
        """Read lines up to one that matches."""
        self.read(1)
        while not re.match(pattern, self.lines[-1]):
            self.read(1)

    def read(self, count: int) -> None:
        """Read so many lines."""
        assert self._process.stdout is not None
        for _ in range(count):
            line = self._process.stdout.readline()
            assert line, f"the watcher ended; it had said {self.lines}"
            self.unmasked = line
            self.lines.append(mask(line, self.lab).strip())

    def __enter__(self) -> Watcher:
        return self

    def __exit__(self, *unused: object) -> None:
        rest, _ = self._process.communicate("q\n", timeout=DEADLINE)
        self.lines += mask(rest, self.lab).splitlines()
        self.status = self._process.returncode


CHANGES = [
    f"{CMAP} -s lab.key u32 1",
    f"{CMAP} -s lab.key u32 2",
    f"{CMAP} -s lab.key u32 2",  # an equal value is no change
    f"{CMAP} -s lab.key u8 2",
    f"{CMAP} -s lab.keys str more",
    f"{CMAP} -D lab.keys",
    f"{CMAP} -s lab.key bin /etc/hostname",
    f"{CMAP} -d lab.key",
]


@pytest.mark.parametrize("options", ["-t lab.key", "-T lab.", "-b -T lab.k"])
def test_a_watcher_is_told_the_same(pair: Pair, options: str) -> None:
    def seen(node: Node, program: str = CMAP) -> tuple[list[str], int | None]:
        with Watcher(node, options, program) as watcher:
            run(node, *map(words, CHANGES))
            watcher.read_until(r"delete> lab\.key ")
        return watcher.lines, watcher.status

    upstream, corosyncd = seen(pair.upstream[1]), seen(pair.corosyncd[1])
    assert corosyncd == upstream
    assert seen(pair.upstream[1], *own((CMAP,))) == upstream


def test_a_watcher_of_connections_sees_a_program_come_and_go(pair: Pair, program: Path) -> None:
    def seen(node: Node) -> set[str]:
        with Watcher(node, "-m stats -T stats.ipcs.service2") as watcher:
            member = Member(node, "watched", program)
            member.wait_joined()
            watcher.read(KEYS_OF_A_CONNECTION)
            member.end()
            watcher.read(KEYS_OF_A_CONNECTION)
        return {re.sub(r"= \d+$", "= …", line) for line in watcher.lines}

    upstream, corosyncd = seen(pair.upstream[1]), seen(pair.corosyncd[1])
    assert corosyncd == upstream
    assert "create> stats.ipcs.service2.PID.POINTER.procname (str) = participant" in corosyncd


@pytest.mark.parametrize(("tool", "connections"), [(f"{QUORUM} -s", 4), (CPG, 2), (f"{CFG} -s", 2), (f"{CMAP} totem.version", 1)])
def test_a_watcher_of_connections_misses_no_program_however_short_it_lives(pair: Pair, tool: str, connections: int) -> None:
    def seen(node: Node) -> list[str]:
        found: list[str] = []
        with Watcher(node, "-m stats -T stats.ipcs.") as watcher:
            process = node.popen(*tool.split())
            process.communicate(timeout=DEADLINE)
            while len(found) < 2 * connections * KEYS_OF_A_CONNECTION:
                watcher.read(1)
                # The end of an earlier program may be told here too.
                if f".{process.pid}.0x" in watcher.unmasked:
                    found.append(watcher.lines[-1])
        # A tool that ends may leave events unsent, as the scheduler has it: the last values of its counters are not compared.
        return sorted(re.sub(r"^(delete> .* = )\d+$", r"\1…", line) for line in found)

    upstream, corosyncd = pair.both(seen)
    assert corosyncd == upstream


def test_the_monitor_of_quorum_shows_the_present_state_at_once(pair: Pair) -> None:
    def seen(node: Node, program: str = QUORUM) -> str:
        monitor = node.popen("stdbuf", "-oL", program, "-m")
        assert monitor.stdout is not None
        lines = [monitor.stdout.readline()]
        while "node3" not in lines[-1]:
            lines.append(monitor.stdout.readline())
        lines.append(monitor.stdout.readline())
        monitor.kill()
        return mask("".join(lines), node.lab)

    upstream, corosyncd = pair.both(seen)
    assert corosyncd == upstream
    assert seen(pair.corosyncd[1], *own((QUORUM,))) == upstream


# The whole map.

ONLY_COROSYNCD = {
    r"runtime\.daemon\.(version|config_file)": "the running version and file, for the diagnosis",
    r"system\.(log|run|state)_dir$": "the lab gives our nodes folders of their own by name, upstream ones by mounts",
}
NEWER_THAN_3_1_7 = {
    r"runtime\.config\.totem\.interface\.\d\.mcastport": "knet's ports",
    r"runtime\.services\.votequorum\.4\.": "the quorum device's extra information",
}
ONLY_COROSYNCD_STATISTICS = {
    r"stats\.srp\.dropped\.": "frames and messages that were dropped, by reason",
    r"stats\.totem\.": "pairs of nodes that cannot hear each other, probes, early suspicions and pauses",
    r"stats\.knet\.handle\.key_(number|fingerprint)$": "which key encrypts packets",
    r"stats\.knet\.node\d+\.link\d\.(loss_permille|last_loss_seconds)$": "the links' random loss",
    r"stats\.daemon\.": "scheduling, memory locking and link handshakes, for the diagnosis",
    r"stats\.confinement\.": "what each process has given up",
    r"stats\.net\.": "what the transport could not receive or send",
    r"stats\.services\.": "messages that no engine could take or decode",
}
COUNTERS = {
    r"runtime\.services\..*\.[rt]x$": "messages that depend on how many rings were formed at the start",
    r"runtime\.members\.\d+\.join_count$": "the same",
}
RELOADED = {
    r"totem\.interface\.0\.bindnetaddr$": "upstream forgets what it derived from the node list at the first reload",
    r"runtime\.reload\.": "each node's result",
}


def without(keys: dict[str, tuple[str, str]], exceptions: dict[str, str]) -> dict[str, tuple[str, str]]:
    """The keys that no exception names; every exception must name one."""
    stale = [pattern for pattern in exceptions if not any(re.match(pattern, key) for key in keys)]
    assert not stale, f"exceptions without a key: {stale}"
    return {key: entry for key, entry in keys.items() if not any(re.match(pattern, key) for pattern in exceptions)}


def lacking_upstream() -> dict[str, str]:
    return ONLY_COROSYNCD if upstream_is_3_2() else ONLY_COROSYNCD | NEWER_THAN_3_1_7


def test_the_maps_have_the_same_keys_types_and_values(pair: Pair) -> None:
    upstream = dump(pair.upstream[1])
    corosyncd = without(dump(pair.corosyncd[1]), lacking_upstream())
    assert {key: kind for key, (kind, _) in corosyncd.items()} == {key: kind for key, (kind, _) in upstream.items()}
    assert without(corosyncd, COUNTERS) == without(upstream, COUNTERS)
    assert list(corosyncd) == list(upstream), "the order of the keys"


def test_the_statistics_have_the_same_keys_and_types(pair: Pair, groups: dict[int, str]) -> None:
    upstream = dump(pair.upstream[1], "-m", "stats")
    corosyncd = without(dump(pair.corosyncd[1], "-m", "stats"), ONLY_COROSYNCD_STATISTICS)
    assert "stats.ipcs.service2.PID.POINTER.procname" in corosyncd
    assert {key: kind for key, (kind, _) in corosyncd.items()} == {key: kind for key, (kind, _) in upstream.items()}


def test_a_reload_says_the_same_and_leaves_the_same_map(pair: Pair) -> None:
    upstream, corosyncd = pair.both(lambda node: run(node, (CFG, "-R")))
    assert corosyncd == upstream
    after_upstream = without(dump(pair.upstream[1]), COUNTERS)
    after_corosyncd = without(dump(pair.corosyncd[1]), lacking_upstream() | COUNTERS | RELOADED)
    assert after_corosyncd == after_upstream


# Nodes that end: this comes last.


def wait_disconnected(node: Node, peer: int) -> None:
    """A link goes down some time after its node has left the ring."""
    node.poll((CFG, "-s"), lambda text: re.search(rf"nodeid: +{peer}:\tdisconnected", text), f"the link to {peer} to go down")


def test_nodes_are_killed_and_shut_down_by_command(pair: Pair) -> None:
    upstream, corosyncd = pair.both(lambda node: run(node, (CFG, "-k", "3")))
    assert corosyncd == upstream
    statuses = [lab[3].wait_end() for lab in (pair.upstream, pair.corosyncd)]
    assert statuses == [255, 255]
    for lab in (pair.upstream, pair.corosyncd):
        lab.wait_ring({1, 2})
        wait_disconnected(lab[1], 3)
    commands = (
        f"{QUORUM} -s",
        f"{CFG} -s",
        f"{CFG} -s -b",
        f"{CFG} -n",
        f"{CFG} -a 3",
        f"{CFG} -k 3",
        f"{CMAP} runtime.members.3",
    )
    upstream, corosyncd = pair.both(lambda node: run(node, *map(words, commands)))
    assert corosyncd == upstream

    upstream, corosyncd = pair.both(lambda node: run(node, (CFG, "-H")), node=2)
    assert corosyncd == upstream
    statuses = [lab[2].wait_end() for lab in (pair.upstream, pair.corosyncd)]
    assert statuses == [0, 0]
    for lab in (pair.upstream, pair.corosyncd):
        lab.wait_ring({1})
        node = lab[1]
        wait_disconnected(node, 2)
        wait_until(lambda node=node: node.run(QUORUM, "-s", check=False).returncode == 2, "the loss of quorum")  # type: ignore[misc]
    commands = (
        f"{QUORUM} -s",
        f"{QUORUM} -l",
        f"{CFG} -s",
        f"{CFG} -s -b",
        f"{CMAP} runtime.members",
        f"{CMAP} runtime.votequorum",
    )
    upstream, corosyncd = pair.both(lambda node: re.sub(r"join_count.*", "join_count …", run(node, *map(words, commands))))
    assert corosyncd == upstream
