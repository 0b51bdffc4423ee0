"""The campaigns: tests that draw their case from a seed."""
