"""Verification of libcpg.replication: a linearizability checker, a simulator and a chaos run."""
