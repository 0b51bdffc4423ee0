"""Runs libcpg.replication on a real mixed ring under faults. Its checker is in devtools/replication."""
