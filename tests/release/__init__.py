"""The checks that are too slow for CI: ``make exhaustive`` runs all, and the release gate a sample."""
