"""What the campaigns and benchmarks add to ``corosynclab``: a runner, shaped links, operated nodes and recording clients."""
