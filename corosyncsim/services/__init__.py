"""The layers above a simulated ring: the real executive and engines, connected by real link frames, and their clients."""
