"""The evidence against a node. A detector may read the quarantine, but never changes it."""
