"""Records which test observes the effect of which live setting."""

OBSERVED = set()


def observes(section, *names):
    """Mark a test as observing these settings of a section after a reload."""
    OBSERVED.update(f"{section}.{name}" for name in names)
    return lambda test: test
