"""The Totem single-ring protocol without I/O: takes frames and the time, returns frames, deliveries and deadlines."""
