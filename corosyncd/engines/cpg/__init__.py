"""Closed process groups: totally ordered messages and membership for groups of processes across the cluster."""
