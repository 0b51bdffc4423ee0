"""Asks why a node left, with records in place of a cluster."""

from corosyncctl.diagnose.history.departure import departure
from corosyncctl.diagnose.model.observations import Observations


def why_left(records, here, node):
    """Return the recorded departure, as ``explain`` on ``here`` finds it for a missing node."""
    return departure(Observations(here, {}, None, records).incidents, node, here)
