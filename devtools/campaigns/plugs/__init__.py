"""Seeded sequences of everyday work, after each of which a host loses power, to test the verdicts on a failover."""
