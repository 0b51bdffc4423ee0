"""The record of a run, which the checkers and the timeline read."""
