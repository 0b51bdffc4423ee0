"""Long reconfiguration tests with real daemons: ``make bounds`` and ``make reconfigure``."""
