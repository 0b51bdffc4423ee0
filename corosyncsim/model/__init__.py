"""Simulated nodes, the recorder that observes them, and the workload of a bare ring (one without executive or engines)."""
