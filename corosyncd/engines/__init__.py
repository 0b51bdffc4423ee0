"""Service engines: plain objects without I/O, which run in child processes."""
