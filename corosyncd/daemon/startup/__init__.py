"""Startup: from the command line to a running node."""
