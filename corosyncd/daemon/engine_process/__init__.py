"""Code that runs inside an engine process."""
