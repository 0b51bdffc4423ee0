"""Deliberate defects, which test the checkers."""
