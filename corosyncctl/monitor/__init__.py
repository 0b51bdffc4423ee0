"""Continuous observation of the local daemon: metrics and the live page."""
