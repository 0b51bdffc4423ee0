"""A replica's state directory, and its backups.

``storage`` turns the protocol's records into ``rows``, and ``database`` keeps those and the snapshot in an SQLite file.
"""
