"""The configuration service: link status, kills, orderly shutdown, reload."""
