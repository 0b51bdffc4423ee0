"""Random cluster changes under faults, judged from the daemons and their files."""
