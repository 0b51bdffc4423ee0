"""The defaults of the system section, for tests that start an engine without a configuration."""

from corosyncd.config.schema import System

SYSTEM = {name: setting.default for name, setting in System.settings().items()}
