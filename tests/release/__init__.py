"""The checks that are too slow for CI: ``make release-check``."""
