"""The description of a run: its nodes, options, load and fault schedule."""
