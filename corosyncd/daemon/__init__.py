"""The daemon's processes, sockets, signals and timers, which drive the I/O-free core."""
