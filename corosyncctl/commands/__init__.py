"""Subcommands that inspect, configure and operate a cluster."""
