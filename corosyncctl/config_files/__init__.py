"""Reads, edits, converts and replaces configuration files of either format."""
