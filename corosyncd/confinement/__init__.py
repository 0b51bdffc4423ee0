"""Limits what a process of the daemon can do, with mechanisms that need no privilege. See docs/howto/security.md."""
