"""Regular expressions that are compiled on first use. ``status`` imports the log parsers, but reads only JSON."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import cached_property


class LazyPattern:
    """A regular expression. Once it is compiled, its methods are those of the ``re.Pattern``, so they cost no more."""

    def __init__(self, source: str) -> None:
        self.source = source

    @cached_property
    def match(self) -> Callable[..., re.Match[str] | None]:
        return re.compile(self.source).match

    @cached_property
    def search(self) -> Callable[..., re.Match[str] | None]:
        return re.compile(self.source).search

    @cached_property
    def sub(self) -> Callable[[str, str], str]:
        return re.compile(self.source).sub

    @cached_property
    def finditer(self) -> Callable[[str], Iterator[re.Match[str]]]:
        return re.compile(self.source).finditer
