"""The one guard of every command that changes a cluster. It does no I/O.

A command gathers ``facts``, describes what it will do as ``steps``, and calls ``judge.judge``. Each other module has the
conditions of one party: ``quorum`` (with ``vote_change`` and ``split_brain``), ``pacemaker``, ``sbd``, ``dlm`` and ``proxmox``.
"""
