"""Runs real daemons under random faults, and verifies them with the simulator's checkers: ``make chaos``."""
