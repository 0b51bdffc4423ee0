"""Tools that our tests, benchmarks and manual share. They are not installed."""
