"""Measures the work of a call independently of the host's load."""

import sys


def lines_run(function):
    """Count the Python lines that a call executes."""

    def trace(frame, event, argument):
        nonlocal lines
        lines += event == "line"
        return trace

    lines, before = 0, sys.gettrace()
    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(before)
    return lines
