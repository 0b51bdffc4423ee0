"""The engine link, which connects the executive to an engine: frames in shared memory, and a socket for wake-ups."""
