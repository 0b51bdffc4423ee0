"""A byte-compatible implementation of libqb's shared-memory IPC, used by both clients and engines."""
