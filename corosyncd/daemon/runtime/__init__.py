"""The executive process: drives the ring and the executive with real sockets and timers."""
