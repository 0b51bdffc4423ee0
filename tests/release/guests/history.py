"""What the hosts have done, in the order in which the rack learnt of it.

A host reports before it uses the service or the lock and before it lets another have it, and waits for the reply. It is recorded
as off only once its kernel has exited. So the history cannot hide an overlap of two owners.
"""

from typing import NamedTuple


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
