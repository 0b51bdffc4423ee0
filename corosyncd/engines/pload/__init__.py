"""Corosync's load generator: every node sends a given number of messages, and then every daemon exits."""
