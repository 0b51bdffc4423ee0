"""A quorum device: models of corosync-qdevice and corosync-qnetd, without heuristics and TLS."""
