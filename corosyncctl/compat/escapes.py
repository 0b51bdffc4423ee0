"""Upstream's escapes for binary values, which only the ``corosync-*`` tools imitate."""


def escaped(octets: bytes) -> str:
    r"""Escape bytes as upstream's tools do: ``\\`` for a backslash, and ``\x0A`` for an unprintable byte.

    Bytes of 0x80 and above get eight digits, because upstream sign-extends them.
    """
    return "".join(_escaped_byte(byte) for byte in octets)


def _escaped_byte(byte: int) -> str:
    if byte == 0x5C:
        return "\\\\"
    if 0x20 <= byte < 0x7F:
        return chr(byte)
    return f"\\x{byte if byte < 0x80 else byte | 0xFFFFFF00:02X}"
