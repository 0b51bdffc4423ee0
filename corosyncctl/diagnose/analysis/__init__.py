"""The rules that turn a ``Case`` into findings. They do no I/O."""
