"""Fuzzing of all code that decodes external input."""
