"""Asks why a node left, with records in place of a cluster."""

from corosyncctl.diagnose.history.departure import departure
from corosyncctl.diagnose.model.case import Case


def why_left(records, here, node):
    """Return the recorded departure, as ``explain`` on ``here`` finds it for a missing node."""
    return departure(Case(here, {}, None, records).incidents, node, here)
