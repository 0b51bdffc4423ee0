"""Parses and validates configuration files, and converts them to typed keys."""
