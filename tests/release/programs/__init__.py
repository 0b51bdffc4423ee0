"""Programs that the checks run with another Python, or inside another machine."""
