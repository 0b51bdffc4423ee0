"""The same generated scenario on corosyncd, upstream and mixed rings, compared: docs/internals/verification.md.

An overloaded host can both cause and hide a difference. Repeat a failure on its own before you trust it. A scenario that passed
under load is reported as skipped. A race that both daemons lose equally often can fail by chance.

The rings share one host, which has three consequences. Daemons load at ordinary priority, since two that loaded in real time
would starve the other rings, so a restart of corosyncd is slower than on a host of its own. Jitter does not reorder packets.
And both links of a node share one emulated cable.

Corosync readmits a flapping node more often with libknet 1.27 or later. Select its library with ``LD_LIBRARY_PATH``.
"""
