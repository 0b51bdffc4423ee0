"""Quorum settings and running votequorum engines, as the guard sees them."""

from corosyncctl.cluster.snapshot import ObservedNode, Snapshot, _device, _votes
from tests.support.quorum_cluster import QuorumCluster, configuration
from tests.unit.engines.device_requests import poll, register

FFSPLIT = {"device_model": "net", "device_votes": 1}


def keys(count, votes=None, **options):
    return configuration(range(1, count + 1), votes, **options)


def view_of(cluster, node=1):
    votes = cluster.vote_count(node).votes
    nodes = tuple(ObservedNode(id, f"n{id}", id in votes.members, each.votes, ()) for id, each in sorted(votes.nodes.items()))
    return Snapshot("test", node, votes.quorate, 1, 4, _votes(cluster.info(node)), nodes, 1, 0, 0)


def with_device(count, voting, options=FFSPLIT):
    """Return running engines, of which only those in ``voting`` have the device's vote."""
    cluster = QuorumCluster(range(1, count + 1), keys(count, **options))
    for node in voting:
        register(cluster, node=node)
        poll(cluster, node=node)
    return cluster


def device_view(cluster, node):
    view = view_of(cluster, node)
    nodes = tuple(each._replace(device=_device(cluster.info(each.id), True) if each.member else None) for each in view.nodes)
    return view._replace(nodes=nodes)
