"""Reads the logs of corosyncd and Corosync: flight records, log files, syslog files and the journal."""
