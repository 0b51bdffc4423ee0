"""Simulated nodes, the recorder that observes them, and the workload of a bare ring."""
