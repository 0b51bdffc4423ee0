"""Leases, which make a lock's holder stop before its successor starts. It does no I/O.

``exchange`` has the argument and the messages. ``holder`` says when this replica's own lease ends, and ``promises`` how long it
must wait for another's.
"""
