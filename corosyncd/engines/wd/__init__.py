"""The watchdog service: it keeps the machine's watchdog quiet as long as this node and the watched resources are well."""
