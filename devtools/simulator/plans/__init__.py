"""Draws the faults and the traffic of a seeded run."""
