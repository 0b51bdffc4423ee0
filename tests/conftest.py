"""Settings for all tests."""

from __future__ import annotations

from hypothesis import settings

# A test must not fail merely because the machine is busy.
settings.register_profile("corosyncd", deadline=None)
settings.load_profile("corosyncd")
