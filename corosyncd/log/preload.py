"""Imports structlog without the optional packages that it would load if they are installed."""

from __future__ import annotations

import sys
from importlib import import_module
from typing import Any, Final

UNUSED: Final = ("better_exceptions", "colorama", "greenlet", "rich", "twisted")
"""The daemon uses none of these integrations, and rich alone takes 4 MB."""


def preload_structlog() -> None:
    """Import structlog. The hidden packages can be imported again afterwards, for example by a loadable engine."""
    hidden: dict[str, Any] = {name: None for name in UNUSED if name not in sys.modules}
    sys.modules.update(hidden)  # Importing a name that maps to None raises ImportError.
    try:
        import_module("structlog")
    finally:
        for name in hidden:
            del sys.modules[name]
