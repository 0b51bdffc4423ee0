"""The simulator's command, ``python -m devtools.simulator``: seeded runs, scenario files, shrinking and the search for harm."""
