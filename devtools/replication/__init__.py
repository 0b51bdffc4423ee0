"""Verification of libcpg.replication in virtual time: a linearizability checker, a model and a simulator."""
