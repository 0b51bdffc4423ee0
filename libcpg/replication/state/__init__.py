"""The dictionary's replicated state: its keys and its table of locks, the same on every replica. It does no I/O.

``dictionary`` applies the ``commands``, and ``snapshot`` has the format in which the whole state is transferred and stored.
"""
