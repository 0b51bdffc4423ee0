"""Benchmarks: corosyncd against upstream (``make bench``), and the cost of individual features."""
