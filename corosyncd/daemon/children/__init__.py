"""The executive's child processes: starting them and communicating with them."""
