"""Runs real daemons under random faults, and verifies them with the simulator's checkers.

Each node has a C and a Python client, which verify every payload byte. A round of faults lasts a minute, and the cluster must
then merge and deliver a final message from every client. Three fixed rounds come first: one without faults, as the baseline for
leaks; one that excludes a live node in four ways; and, with knet, packet loss followed by a full cycle of a sequence number.

Clients cannot observe the start of a transitional configuration, the ring on which an interrupted message began, or an aborted
synchronisation round, so those are not checked. A failed run saves its events, faults and logs.
"""
