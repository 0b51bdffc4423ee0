"""The same generated scenario on corosyncd, upstream and mixed rings, compared: docs/internals/comparison.md."""
