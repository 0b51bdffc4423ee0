"""The starting point for tests that look for leaked file descriptors."""

import gc
import os


def baseline_descriptors():
    """List the open descriptors, after closing those in earlier tests' garbage, which could otherwise vanish at any time."""
    gc.collect()
    return os.listdir("/proc/self/fd")
