"""The resource monitor, which publishes the host's memory use and load, and checks them against their limits."""
