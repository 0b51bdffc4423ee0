"""Use ``corosyncd.engines.testing``."""

from corosyncd.engines.testing import *  # noqa: F403
