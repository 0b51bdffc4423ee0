"""The cfg service: link status, killing nodes, clean shutdown and configuration reload."""
