"""Events of the knet transport: links, path MTU and encryption."""

from typing import Final

from corosyncd.log.template import If, Templates

_PEER: Final = If("name", "node {node} ({name}) ({address})", "node {node} ({address})")
_END: Final = If("name", "({name}, {address})", "({address})")

KNET: Final[Templates] = {
    # Messages with upstream's text, in some cases followed by details.
    "link_up": ("rx: host: {node} link: {link} is up ", _END),
    "link_down": (
        "link: host: {node} link: {link} is down ",
        _END,
        ": {reason}; ",
        If("reachable", "traffic continues on its other links", "the node is unreachable"),
    ),
    "best_link": "host: host: {node} (passive) best link: {link} (pri: {link_priority})",
    "active_links": "host: host: {node} has {count} active links",
    "node_unreachable": (
        "host: host: {node} has no active links: check ",
        If("name", "{name}", "it"),
        ", its network, and firewalls",
    ),
    # Messages that only corosyncd logs.
    "links_delayed": "the previous daemon did not exit cleanly; the links stay down for {seconds} s while its clients reconnect",
    "socket_buffer_small": (
        "link {link} has a socket buffer of {size} bytes instead of {wanted}, so bursts will be dropped and retransmitted. "
        "Grant the daemon CAP_NET_ADMIN, or raise net.core.rmem_max and net.core.wmem_max to {wanted} on the host"
    ),
    "link_lossy": ("link {link} to ", _PEER, " is losing packets; traffic moves to another link. Check its cables and switches"),
    "link_clean": ("link {link} to ", _PEER, " no longer loses packets"),
    "link_mtu": ("link {link} to ", _PEER, " carries IP packets of up to {mtu} bytes"),
    "link_mtu_low": (
        "link {link} to ",
        _PEER,
        " carries IP packets of up to {mtu} bytes; larger ones are lost. If the network should carry 1500, check the MTU "
        "of every switch and tunnel",
    ),
    "crypto_mismatch": (
        "packets from ",
        _PEER,
        " cannot be read: it ",
        If("local_encryption", "has a different key, cipher or hash, or does not encrypt", "encrypts, and this node does not"),
        ". Compare crypto_cipher, crypto_hash and the key file of both nodes",
    ),
    "key_changed": "the ring now uses the new key and encryption settings",
    "key_change_waiting": (
        "the ring keeps its old key until all members have read the new one, which {nodes:nodes} did not: compare the key files "
        "and encryption settings, and run corosync-cfgtool -R again"
    ),
    "decompression_failed": (
        "a message from node {node} cannot be decompressed (algorithm {algorithm}): compare knet_compression_model on both "
        "nodes. lzo2 is not supported; lz4, and zstd before Python 3.14, need the extra 'compression'"
    ),
    "sender_mismatch": (
        "packets from {address} claim to be from node {node}, which the node list does not have at that address: compare "
        "the node lists of both nodes"
    ),
}
