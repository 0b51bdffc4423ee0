"""The kronosnet (knet) protocol without I/O: redundant links, fragmentation, heartbeats, encryption and path MTU discovery.

``knet.Knet`` is the entry point; docs/protocol/knet.md is the specification.
"""

DEFAULT_COMPRESSION_THRESHOLD = 100
"""The size in bytes up to which libknet compresses nothing if its threshold is 0."""
