"""Pacemaker with power fencing under systemd: a benchmark, and the cluster that the release check also uses."""
