"""What the campaigns on real daemons share: planned faults, and their timeline."""
