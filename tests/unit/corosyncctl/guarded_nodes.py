"""Nodes as the guard sees them, and a check of its verdict."""

from corosyncctl.cluster.prediction import keys_from
from corosyncctl.config_files.file_keys import all_keys_of
from corosyncctl.guard.facts import Dependents, Node, Pacemaker, PacemakerNode
from tests.unit.corosyncctl.scripted_cluster import PATH, Cluster

ONLINE = Pacemaker({node: PacemakerNode(f"n{node}", True, resources=1, directories=["/mnt"]) for node in (1, 2, 3)})


def cluster(count=3, *, two_node=False, stopped=(), keys=None, **dependents):
    scripted = Cluster()
    scripted.form(*range(1, count + 1), two_node=two_node)
    scripted.members -= set(stopped)
    in_force = {**all_keys_of({PATH: scripted.in_force}), **keys_from(keys or {})}
    views = {node: scripted.view(node, in_force) for node in scripted.members}
    return {node: Node(f"n{node}", node in views, views.get(node), in_force, Dependents(**dependents)) for node in scripted.files}


def expect(verdict, reason):
    """Require an obstacle with this text or, for "", that there is none."""
    texts = "\n".join(each.text for each in verdict.obstacles)
    assert reason in texts if reason else not texts
