"""Random cluster changes under faults, verified against the daemons and their files."""
