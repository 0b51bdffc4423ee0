"""Follows every daemon's quorum notifications, as Pacemaker would."""

import threading
from contextlib import suppress
from itertools import combinations

from coroipc.errors import CorosyncError
from libquorum import Quorum, QuorumNotification, Track


class Observer:
    """A context manager with one thread per host, which reconnects whenever a daemon starts."""

    def __init__(self, nodes):
        self.two_node = False
        """Whether the administrator has opted in to two_node."""
        self.violations = []
        self._views = {}
        self._protected = set()
        self._mutex = threading.Lock()
        self._done = threading.Event()
        self._threads = [threading.Thread(target=self._follow, args=(node,)) for node in nodes]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._done.set()
        for thread in self._threads:
            thread.join()

    def views(self):
        """Return the latest notification of each running daemon, by host."""
        with self._mutex:
            return dict(self._views)

    def protect(self, hosts):
        """Require that those of these hosts that now have quorum keep it, replacing any earlier requirement."""
        with self._mutex:
            self._protected = {host for host, view in self._views.items() if view.quorate and host in hosts}

    def _follow(self, node):
        while not self._done.wait(0.1):
            with suppress(CorosyncError), node.network(), Quorum() as quorum:
                quorum.trackstart(Track.CURRENT | Track.CHANGES)
                while not self._done.is_set():
                    if isinstance(event := quorum.next_event(0.5), QuorumNotification):
                        self._record(node.number, event)
            self._record(node.number, None)

    def _record(self, host, view):
        with self._mutex:
            self._views.pop(host, None)
            if view:
                self._views[host] = view
            if host in self._protected and not (view and view.quorate):
                self._protected.remove(host)
                self.violations.append(f"node{host} lost quorum: {view or 'its daemon has exited'}")
            # A side that has not yet noticed a cut still lists the other, so that moment does not count.
            quorate = sorted({tuple(each.members) for each in self._views.values() if each.quorate})
            for one, other in combinations(quorate, 2):
                if set(one).isdisjoint(other) and not (self.two_node and len(one) == len(other) == 1):
                    self.violations.append(f"two partitions are quorate: node ids {one} and {other}")
