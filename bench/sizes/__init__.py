"""Measures how the cost of a call grows with the data that it does not return."""
