"""The ``corosync-*`` commands, with upstream's options, output and exit codes."""
