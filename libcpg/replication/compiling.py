"""The decorator that tells mypyc how to compile a class. Installed code cannot import it from ``mypy_extensions``."""

from typing import TYPE_CHECKING

__all__ = ["mypyc_attr"]

if TYPE_CHECKING:
    from mypy_extensions import mypyc_attr
else:

    def mypyc_attr(**options):
        return lambda decorated: decorated
