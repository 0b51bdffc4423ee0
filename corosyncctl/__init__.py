"""Commands for the people who run a cluster, and those that other programs call."""

from corosyncd import moved  # noqa: F401 - registers the former module paths
