"""Readers of cluster state, shared by the commands."""
