"""The administration command ``corosyncctl`` and the ``corosync-*`` tools."""

from corosyncd import moved  # noqa: F401 - registers the former module paths
