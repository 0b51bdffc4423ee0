"""Observes hosts, daemons and the network, and reads their records."""
