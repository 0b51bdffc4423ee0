"""Measures the work of a call independently of the host's load."""

import gc
import sys


def lines_run(function):
    """Count the Python lines that a call executes."""

    def trace(frame, event, argument):
        nonlocal lines
        lines += event == "line"
        return trace

    lines, before, collects = 0, sys.gettrace(), gc.isenabled()
    gc.disable()  # The finalizers of earlier garbage would be counted too.
    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(before)
        if collects:
            gc.enable()
    return lines
