"""What the campaigns and benchmarks add to ``corosynclab``: a runner, shaped links and a checker of clients' transcripts."""
