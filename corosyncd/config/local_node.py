"""Which entry of the nodelist is this host.

Source: corosync.conf(5) "nodelist", docs/protocol/configuration.md §5.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from ipaddress import ip_address

from corosyncd.config.resolver import Resolver, is_numeric


def find(entries: Sequence[tuple[str, str]], host_name: str, local_addresses: Iterable[str], resolver: Resolver) -> int | None:
    """The position of this host's entry, None where none fits.

    ``entries`` are the name and the ring0_addr of each node, "" where one is not set.
    """
    fields = list(_in_map_order(entries))
    # A reverse name can only equal a field that is a name: without one, the resolver is spared.
    names_exist = any(not is_numeric(text) for _, text in fields)
    for fits in _tests(host_name, list(local_addresses), resolver, names_exist):
        for position, text in fields:
            if fits(text):
                return position
    return None


def _tests(host_name: str, addresses: list[str], resolver: Resolver, names_exist: bool) -> Iterator[Callable[[str], bool]]:
    """What a name or address in the nodelist may have in common with this host. The first hit counts."""
    # The host name, and what is left of it without its domain parts, taken off one by one.
    name = host_name
    while name:
        yield name.__eq__
        name = name.rpartition(".")[0]
    # The short host name, against names cut at their first dot.
    short = host_name.partition(".")[0]
    yield lambda text: short != "" and text.partition(".")[0] == short
    # Each local address: its reverse name, that name's short form, the address itself.
    for address in addresses:
        reverse = resolver.reverse(address) if names_exist else None
        if reverse:
            yield reverse.__eq__
            yield reverse.partition(".")[0].__eq__
        yield address.__eq__
    # The local addresses, against what the names are resolved to.
    known = {_canonical(address) for address in addresses}
    yield lambda text: not known.isdisjoint(map(_canonical, resolver.addresses(text)))


def other_host(node_id: int, address: str, real_id: int, host_name: str, hint: str) -> str:
    """Why this host is not the node that it is taken for, and what to correct.

    ``hint`` is what ``system.local_node`` says, "" without it; ``real_id``: the node whose address it has.
    """
    source = "system.local_node" if hint else "the name of this host"
    return (
        f'{source}, "{hint or host_name}", belongs to node {node_id} at {address}, but this host has the address of node '
        f"{real_id}; correct {source} (a cloned machine keeps the original's), or the nodelist"
    )


def _in_map_order(entries: Sequence[tuple[str, str]]) -> Iterator[tuple[int, str]]:
    """(position, text) of every name and ring0_addr in the order of the map: node.10 comes before node.2."""
    for position in sorted(range(len(entries)), key=str):
        for text in entries[position]:
            if text:
                yield position, text


def _canonical(text: str) -> str:
    """A numeric address in its one spelling; other texts unchanged."""
    try:
        return str(ip_address(text))
    except ValueError:
        return text
