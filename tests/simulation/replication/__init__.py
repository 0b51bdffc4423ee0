"""The command that runs the scenarios of ``devtools.replication``."""
