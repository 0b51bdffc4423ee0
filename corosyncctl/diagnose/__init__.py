"""Diagnostic subcommands: ``doctor``, ``explain`` and ``events``."""
