"""Finds this host's entry in the nodelist.

Source: corosync.conf(5) "nodelist", docs/protocol/configuration.md §5.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from ipaddress import ip_address

from corosyncd.config.addresses import is_numeric
from corosyncd.config.resolver import Resolver


def find(entries: Sequence[tuple[str, str]], host_name: str, local_addresses: Iterable[str], resolver: Resolver) -> int | None:
    """Return the position of this host's entry, or None if none matches.

    ``entries`` holds each node's name and ring0_addr, with "" for a missing value.
    """
    fields = list(_in_map_order(entries))
    # Reverse lookups can only match names, so skip them if the nodelist is entirely numeric.
    names_exist = any(not is_numeric(text) for _, text in fields)
    for fits in _tests(host_name, list(local_addresses), resolver, names_exist):
        for position, text in fields:
            if fits(text):
                return position
    return None


def _tests(host_name: str, addresses: list[str], resolver: Resolver, names_exist: bool) -> Iterator[Callable[[str], bool]]:
    """Yield predicates that match a nodelist name or address against this host, in order of precedence."""
    # Try the host name, removing its domain components one at a time.
    name = host_name
    while name:
        yield name.__eq__
        name = name.rpartition(".")[0]
    # Compare the short host name with the first component of each name.
    short = host_name.partition(".")[0]
    yield lambda text: short != "" and text.partition(".")[0] == short
    # For each local address, try its reverse name, that name's short form, and then the address itself.
    for address in addresses:
        reverse = resolver.reverse(address) if names_exist else None
        if reverse:
            yield reverse.__eq__
            yield reverse.partition(".")[0].__eq__
        yield address.__eq__
    # Compare the local addresses with the addresses that each name resolves to.
    known = {_canonical(address) for address in addresses}
    yield lambda text: not known.isdisjoint(map(_canonical, resolver.addresses(text)))


def other_host(node_id: int, address: str, real_id: int, host_name: str, hint: str) -> str:
    """Return the error message for a host that is identified as one node but has another node's address.

    ``hint`` is the value of ``system.local_node``, or "". ``real_id`` is the node whose address the host has.
    """
    source = "system.local_node" if hint else "the name of this host"
    return (
        f'{source}, "{hint or host_name}", belongs to node {node_id} at {address}, but this host has the address of node '
        f"{real_id}; correct {source} (a cloned machine keeps the original's), or the nodelist"
    )


def _in_map_order(entries: Sequence[tuple[str, str]]) -> Iterator[tuple[int, str]]:
    """Yield (position, text) for every name and ring0_addr in map order, in which node.10 precedes node.2."""
    for position in sorted(range(len(entries)), key=str):
        for text in entries[position]:
            if text:
                yield position, text


def _canonical(text: str) -> str:
    """Return a numeric address in canonical form, and any other text unchanged."""
    try:
        return str(ip_address(text))
    except ValueError:
        return text
