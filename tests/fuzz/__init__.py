"""Malformed input, with the quick runs of the fuzzer in ``tests.support.fuzz``."""
