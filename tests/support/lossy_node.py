"""Judges the history of a cluster with GFS2 in which one node loses packets."""

from math import inf

RESUME_SECONDS = 80
"""From the start of the loss: up to 16 s until the node leaves, 40 s until it counts as fenced, and the journal's recovery."""


def check_lossy_node(history, victim, survivors):
    """Check a history that starts with the loss: only the victim is reset, once, and the others soon write again."""
    assert history.hosts("off") == [victim]
    began, off, service = (history.find(*event)[0].time for event in (("lossy",), ("off",), ("start", "service")))
    writes = [write for write in history.find("writes") if write.time > off]
    resumed = max(min((write.time for write in writes if write.host == node), default=inf) for node in survivors)
    print(
        f"loss: off after {off - began:.0f} s, all writers after {resumed - began:.0f} s, service after {service - began:.0f} s"
    )
    assert off < service
    assert resumed - began < RESUME_SECONDS
