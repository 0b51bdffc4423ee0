"""The load generator of the upstream daemon: a given number of messages from every node, then the end of every daemon."""
