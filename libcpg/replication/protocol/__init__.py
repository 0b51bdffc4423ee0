"""How the replicas agree on one log of commands: Viewstamped Replication over a process group. It does no I/O.

``consensus`` is the state machine of one replica. It confirms an entry in ``Consensus._commit``, applies it through ``log``, and
leaves the rules to ``election``, ``journal`` (the disk), ``transfer`` (catching up) and ``divergence``.
``wire`` has the messages.
"""
