"""The quorum device: corosync-qdevice on every node, and corosync-qnetd on a host outside the cluster."""
