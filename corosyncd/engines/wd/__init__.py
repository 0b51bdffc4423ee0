"""The watchdog service, which feeds the host's watchdog for as long as the node and its monitored resources are healthy."""
