"""Stops and starts a node's whole stack: the daemon, and Pacemaker and the other services that depend on it."""
