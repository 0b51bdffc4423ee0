"""The manual's source and examples."""

import corosyncd.moved  # noqa: F401  (the examples' former names)
