"""Declares a packed structure once, so that its sizes and offsets are derived and not repeated."""

from struct import Struct


class Layout:
    """A packed structure: field names with their struct codes, in both byte orders."""

    __slots__ = ("big", "fields", "little", "offsets", "size")

    def __init__(self, *fields: tuple[str, str]) -> None:
        codes = "".join(code for _, code in fields)
        self.fields = fields
        self.little = Struct("<" + codes)
        self.big = Struct(">" + codes)
        self.size = self.little.size
        self.offsets: dict[str, int] = {}
        offset = 0
        for name, code in fields:
            self.offsets[name] = offset
            offset += Struct("<" + code).size

    def order(self, swapped: bool) -> Struct:
        """Return the little-endian struct, or the big-endian one if ``swapped``."""
        return self.big if swapped else self.little

    def partial(self, *names: str, swapped: bool = False) -> Struct:
        """Return a struct of the same size that unpacks only the named fields, in layout order."""
        codes = "".join(code if name in names else f"{Struct('<' + code).size}x" for name, code in self.fields)
        return Struct((">" if swapped else "<") + codes)
