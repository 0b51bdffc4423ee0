"""Runs commands on a cluster, and checks after each what has become of its hosts, its service and its data."""

import re

FILES = "cat /etc/corosync/{corosync.conf,authkey} 2>&1 | md5sum"


class Administrator:
    def __init__(self, cluster):
        self.cluster = cluster
        self.serving = cluster.nodes
        """The nodes that must be writing. One of them must run the service."""
        self.fenced = []
        """The nodes whose fencing was asked for."""
        self._start = len(cluster.history())
        self._earlier_requests = len(cluster.fence_requests())

    def does(self, line, *, on="node1", serving=None):
        """Run a command that must succeed, and return its output. ``serving`` is what it should leave running."""
        status, output = self.cluster.enter(line, on)
        assert status == 0, output
        if serving is not None:
            self.serving = serving
        elif self.serving:
            assert self.cluster.history().running("service"), f"the service is down after:\n{output}"
        self.check()
        return output

    def is_refused(self, line, reason, *, on="node1"):
        """Run a command that must fail without changing anything, and return the match of ``reason`` in its output."""
        cluster = self.cluster
        files, start = cluster.each(FILES), len(cluster.history())
        status, output = cluster.enter(line, on)
        found = re.search(reason, " ".join(output.split()))
        assert status in (1, 2), output
        assert found, output
        self.check()
        assert cluster.each(FILES) == files, output
        assert cluster.history(start).find("stop", "service") == [], output
        return found

    def check(self):
        if self.serving:
            self.cluster.wait_serving(self.serving)
            self.cluster.check_data(self.serving[0])
        assert self.cluster.history(self._start).hosts("off") == self.fenced, self.cluster.folder
        # A node whose sbd is stopped survives its fencing, so the power alone does not tell.
        assert set(self.cluster.fence_requests()[self._earlier_requests :]) == set(self.fenced), self.cluster.folder
