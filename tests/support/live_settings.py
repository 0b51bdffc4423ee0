"""Records the live settings whose effect is covered by a test."""

OBSERVED = set()


def observes(section, *names):
    """Mark a test as observing these settings of a section after a reload."""
    OBSERVED.update(f"{section}.{name}" for name in names)
    return lambda test: test
