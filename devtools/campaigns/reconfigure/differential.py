"""Applies the same random edits to a corosyncd ring, an upstream ring and a mixed ring, and compares them after each step.

What is not compared is listed under docs/reference/differences.md "Reloads".
"""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from random import Random

from coroipc.errors import CorosyncError
from devtools.campaigns.reconfigure import edits
from devtools.campaigns.reconfigure.ring import Split, started

UPSTREAM_NODES = {"corosyncd": (), "upstream": (1, 2, 3, 4), "mixed": (2, 4)}
SETTLE_SECONDS = 40
POLL_SECONDS = 0.5


def differs_by_intent(key, configuration):
    """Whether upstream's value of a key is known to be stale or missing."""
    if timer := re.fullmatch(r"runtime\.config\.totem\.interface\.(\d)\.(\w+)", key):
        return timer[2] not in configuration.interfaces.get(int(timer[1]), {})
    return key.endswith(".bindnetaddr")


def upstream_can_miscount(old, new):
    """Whether upstream's expected votes can stay too high until a second reload."""
    if set(old.running) - set(new.running) and not new.stop_first:
        return True  # The removed node announces those of its old file.
    return sum(votes != old.votes.get(node, votes) for node, votes in new.votes.items()) > 1  # A sum between two changes.


def required(configuration):
    """Return the state that every node must report, independently of the other rings."""
    expected = sum(configuration.votes.values())
    facts = {"members": configuration.running, "connected": sorted(configuration.networks), "quorate": True}
    return {key: str(value) for key, value in (facts | {"expected_votes": expected, "quorum": expected // 2 + 1}).items()}


class Trial:
    def __init__(self, stack, configuration):
        self._stacks = {name: stack.enter_context(ExitStack()) for name in UPSTREAM_NODES}
        self.rings = {name: self._start(name, configuration) for name in UPSTREAM_NODES}
        self.upstream_splits = 0
        self.configuration = configuration
        self._pool = stack.enter_context(ThreadPoolExecutor(len(self.rings)))

    def _start(self, name, configuration):
        self._stacks[name].close()
        return self._stacks[name].enter_context(started(UPSTREAM_NODES[name], configuration))

    def _reload(self, ring, new, requester):
        """Reload one ring. Upstream's own key change is racy: if it splits the ring without corosyncd, rebuild that ring."""
        if ring is not self.rings["upstream"] or new.key == self.configuration.key:
            return ring.reload(new, requester)
        with suppress(Split):
            accepted = ring.reload(new, requester)
            if sorted(ring.lab[1].membership().members) == new.running:
                return accepted
        print("the upstream ring split during its key change, and is restarted", flush=True)
        self.upstream_splits += 1
        self.rings["upstream"] = self._start("upstream", new)
        return True

    def _everywhere(self, action):
        return dict(zip(self.rings, self._pool.map(action, self.rings.values()), strict=True))

    def logs(self):
        return "\n".join(f"=== {name} ring\n{ring.lab.logs()}" for name, ring in self.rings.items())

    def step(self, new, requester, valid):
        ours = self.rings["corosyncd"]
        ring_ids = self._everywhere(lambda ring: ring.lab[1].membership())
        self._everywhere(lambda ring: ring.prepare(new))
        before, prediction = ours.observe(1), ours.predict()
        verdicts = self._everywhere(lambda ring: self._reload(ring, new, requester)) | {"dry run": not prediction["refused"]}
        assert set(verdicts.values()) == {valid}, f"{verdicts}\n{self.logs()}"
        same_members = new.running == self.configuration.running
        if upstream_can_miscount(self.configuration, new):
            self._everywhere(lambda ring: ring is ours or ring.reload(new, requester))
        if valid:
            self.configuration = new
        else:
            assert ours.observe(1) == before, "a refused reload changed something"
            # Upstream's map stays damaged until the next good reload.
            self._everywhere(lambda ring: ring.prepare(self.configuration))
            assert all(self._everywhere(lambda ring: ring.reload(self.configuration, requester)).values())
        self.compare()
        check_prediction(prediction, before, ours.observe(1))
        if same_members:
            now = self._everywhere(lambda ring: ring.lab[1].membership())
            del now["upstream"], ring_ids["upstream"]
            assert now == ring_ids, f"a ring re-formed: {ring_ids} -> {now}\n{self.logs()}"

    def compare(self):
        """Wait until all rings agree: links come up and votes travel after the reload has returned."""
        for node in self.configuration.running:
            deadline = time.monotonic() + SETTLE_SECONDS
            while differences := self._differences(node):
                assert time.monotonic() < deadline, f"node {node}: {differences}\n{self.logs()}"
                time.sleep(POLL_SECONDS)

    def _differences(self, node):
        seen = self._everywhere(lambda ring: ring.observe(node))
        facts, found = required(self.configuration), {}
        for key in set(facts).union(*seen.values()):
            values = {name: each.get(key) for name, each in seen.items()}
            if differs_by_intent(key, self.configuration):
                values = {name: value for name, value in values.items() if node not in UPSTREAM_NODES[name]}
            if set(values.values()) != {facts.get(key, values["corosyncd"])}:
                found[key] = values
        return found


def check_prediction(prediction, before, after):
    """The dry run must have named exactly the totem keys that changed, any change of the nodelist, and the consequences."""
    changed = {key: after.get(key, "") for key in {*before, *after} if before.get(key) != after.get(key)}
    named = {change["name"]: change["after"] for change in prediction["at_once"]}
    totem = [{k: v for k, v in keys.items() if k.startswith("totem.") and "bindnetaddr" not in k} for keys in (named, changed)]
    assert totem[0] == totem[1], totem
    assert any(key.startswith("nodelist") for key in named) == any(key.startswith("nodelist") for key in changed), named
    consequences = {change["name"]: change["after"] for change in prediction["consequences"]}
    assert consequences.pop("votes needed", None) == changed.get("quorum"), prediction
    old, new = (sum(int(keys[f"runtime.config.totem.{name}"]) for name in ("token", "consensus")) for keys in (before, after))
    assert list(consequences.values()) == ([f"{new / 1000:.1f} s"] if new != old else []), prediction


def schedule(seed, steps):
    """Yield each step's edit, requesting node, and the edited configuration. All kinds of edit take turns."""
    random, configuration, deck = Random(seed), edits.Configuration(), []
    for _ in range(steps):
        deck = deck or random.sample(edits.EDITS, len(edits.EDITS))
        edit, requester = deck.pop(), random.choice(edits.PERMANENT)
        new = edits.edited(random, configuration, edit)
        yield edit, requester, new
        if edit not in edits.REFUSED:
            configuration = new


def run(seed, steps):
    with ExitStack() as stack:
        trial = Trial(stack, edits.Configuration())
        trial.compare()
        for number, (edit, requester, new) in enumerate(schedule(seed, steps), 1):
            print(f"step {number}: {edit.__name__} from node {requester}: {new}", flush=True)
            try:
                trial.step(new, requester, edit not in edits.REFUSED)
            except CorosyncError as error:
                error.add_note(trial.logs())
                raise
        messages = sum(sum(ring.traffic.sent.values()) for ring in trial.rings.values())
    print(f"{steps} steps agreed, under {messages} messages; upstream splits: {trial.upstream_splits}")
