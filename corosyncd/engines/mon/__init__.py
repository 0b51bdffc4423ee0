"""The resource monitor: memory and load of this host as keys, and whether they are above their limits."""
