"""What the hosts have done, in the order in which the rack learnt of it.

A host reports before it uses the service or the lock and before it lets another have it, and waits for the reply. It is recorded
as off only once its kernel has exited. So the history cannot hide an overlap of two owners.
"""

from math import inf
from typing import NamedTuple

RESUME_SECONDS = 80
"""From the start of the loss: up to 16 s until the node leaves, 40 s until it counts as fenced, and the journal's recovery."""


class Event(NamedTuple):
    time: float
    host: str
    verb: str
    what: str


class History(list):
    @classmethod
    def read(cls, file, start=0):
        lines = file.read_text().split("\n")[start:-1]
        return cls(Event(float(time), *words) for time, *words in map(str.split, lines))

    def find(self, verb, what=None):
        return [event for event in self if event.verb == verb and what in (None, event.what)]

    def hosts(self, verb, what=None):
        return [event.host for event in self.find(verb, what)]

    def owners(self, thing):
        """Return the successive sets of hosts that have had "service" or "lock"."""
        sets = [set()]
        for _, host, *action in self:
            if action == ["acquires", thing]:
                sets.append(sets[-1] | {host})
            elif action in (["releases", thing], ["is", "off"]):
                sets.append(sets[-1] - {host})
        return sets

    def conflicts(self):
        """Return the things that have had two owners at once."""
        return [thing for thing in ("service", "lock") if any(len(hosts) > 1 for hosts in self.owners(thing))]

    def lost_writes(self, content):
        """Return the confirmed writes that the writers' file lacks."""
        lines = dict(enumerate(content.splitlines(), 1))
        return [write for write in self.find("writes") if lines.get(int(write.what)) != f"{write.what} {write.host}"]


def check_lossy_node(history, victim, survivors):
    """Check a history that starts with the loss: only the victim is reset, once, and the others soon write again."""
    assert history.hosts("is", "off") == [victim]
    began, off, service = (history.find(*event)[0].time for event in (("is", "lossy"), ("is", "off"), ("acquires", "service")))
    writes = [write for write in history.find("writes") if write.time > off]
    resumed = max(min((write.time for write in writes if write.host == node), default=inf) for node in survivors)
    print(
        f"loss: off after {off - began:.0f} s, all writers after {resumed - began:.0f} s, service after {service - began:.0f} s"
    )
    assert off < service
    assert resumed - began < RESUME_SECONDS
