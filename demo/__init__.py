"""Demonstrates and checks the cluster engine's guarantees with three local daemons and clients: ``python -m demo``.

``program`` is an example client application. The other modules start the daemons, observe them and check the results.
"""
