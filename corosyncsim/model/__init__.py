"""The simulated world: virtual time, nodes and their workload."""
