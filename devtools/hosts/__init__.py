"""The kinds of host that tests and benchmarks boot."""
