"""The main process's logic, free of I/O: routing, synchronisation, the configuration map and the engines' life cycle."""
