"""Operating system facilities shared by all of the daemon's processes."""
