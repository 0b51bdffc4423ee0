"""Logging in upstream's format or as JSON, written by a separate process."""
