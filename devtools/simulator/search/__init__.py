"""The differential search: finds worlds in which the ring's extensions make things worse for users than Corosync."""
