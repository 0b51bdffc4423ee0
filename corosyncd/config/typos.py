"""Recognises mistakes that are hard to see in an editor: invisible characters, and text that only resembles an address."""

from __future__ import annotations

import re
import socket
import unicodedata
from collections.abc import Iterator
from ipaddress import IPv6Address, ip_address
from itertools import islice
from typing import Final

from corosyncd.config.addresses import is_numeric
from corosyncd.config.problems import MAXIMUM_PROBLEMS, Place

_UNUSUAL: Final = re.compile(r"(?:^|(?<=[ \t]))#.*|([^\t\r\n\0 -~])", re.MULTILINE)
"""Matches a comment, or captures a character outside printable ASCII."""
_SCAN_LIMIT: Final = 100_000


def describe(character: str) -> str:
    """Return a character's code point and name, such as ``U+00A0 NO-BREAK SPACE``."""
    if 0xDC80 <= ord(character) <= 0xDCFF:
        return f"byte 0x{ord(character) & 0xFF:02X}"
    return f"U+{ord(character):04X} {unicodedata.name(character, '')}".rstrip()


def invisible_characters(path: str, data: bytes) -> Iterator[tuple[Place, str]]:
    """Yield the position and description of each invisible character outside comments, at most MAXIMUM_PROBLEMS."""
    text = data.decode("utf-8-sig", "replace")
    found = (match for match in islice(_UNUSUAL.finditer(text), _SCAN_LIMIT) if match[1] and not match[1].isprintable())
    for match in islice(found, MAXIMUM_PROBLEMS):
        at = match.start()
        yield Place(path, text.count("\n", 0, at) + 1, at - text.rfind("\n", 0, at)), describe(match[1])


def address_fault(text: str) -> str:
    """Return what is wrong with a node's address, phrased to follow it in a message. Return "" for a valid address or name."""
    if is_numeric(text):
        address = ip_address(text.partition("%")[0])
        if isinstance(address, IPv6Address) and address.ipv4_mapped:
            return f"is an IPv4-mapped address; write {address.ipv4_mapped}"
        if address.is_multicast or address.is_unspecified or text == "255.255.255.255" or text.startswith("0."):
            return "cannot be a host's address; use the address that the node has on this network"
        return ""
    if re.fullmatch(r"[0-9][0-9a-fA-FxX.]*", text):
        try:
            meaning = socket.inet_ntoa(socket.inet_aton(text))
        except OSError:
            invalid = text.replace(".", "").isdigit()
            return "is not a valid IPv4 address; expected four numbers from 0 to 255 without leading zeros" if invalid else ""
        return f"is ambiguous, and is read as {meaning}; write four decimal numbers without leading zeros"
    if is_numeric(text.partition("/")[0]):
        return "has a prefix length; write the address alone"
    if re.fullmatch(r"[^:]+:[0-9]+|\[.*\](:[0-9]+)?", text):
        return "has a port or brackets; write the address alone, and set the port with totem.interface.mcastport"
    return ""
