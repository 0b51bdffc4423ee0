"""This host's init system, its daemon, and the software that depends on the daemon."""
