"""Closed process groups: ordered messages and membership for groups of programs on all nodes."""
