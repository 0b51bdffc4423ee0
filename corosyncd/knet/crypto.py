"""Encryption and authentication of packets: AES-CBC with a random salt in front, an HMAC behind.

A context for each packet would cost more than its encryption, so one is kept for each direction. CBC goes on from its last
block of ciphertext: 16 fresh random bytes, encrypted there, are a block that nobody can predict. It is the salt, and the packet
behind it is encrypted with that salt as its IV, exactly as the protocol wants it. A kept decryptor gives one useless block for
each salt.

Source: docs/protocol/knet.md §5.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from corosyncd.knet.key import LARGEST_KEY, SMALLEST_KEY, erase
from corosyncd.knet.packets import Overhead

CIPHERS: Final = {"none": 0, "aes128": 16, "aes192": 24, "aes256": 32}
"""Bytes of each cipher's key."""
BLOCK: Final = 16
RANDOM_AT_ONCE: Final = 16 * BLOCK
"""Bytes: a system call for each token would cost as much as its encryption."""
_PADDING: Final = [bytes((count,)) * count for count in range(BLOCK + 1)]
_compare_digest: Final = hmac.compare_digest

IN_CLEAR: Final = bytes(16)
"""The mark of packets that are not sealed."""


class Encryption(NamedTuple):
    """What all nodes must have alike: the settings, and the content of the key file."""

    cipher: str
    digest: str
    key: bytes | bytearray

    def crypto(self, random: Callable[[int], bytes]) -> Crypto | None:
        """What seals the packets; None without encryption. ``random`` is that of ``Crypto``."""
        return None if self.digest == "none" else Crypto(self.cipher, self.digest, self.key, random)

    def mark(self) -> bytes:
        """Tells it from others without giving the key away: 16 bytes."""
        settings = f"{self.cipher} {self.digest}".encode()
        return IN_CLEAR if self.digest == "none" else hmac.digest(self.key, settings, "sha256")[: len(IN_CLEAR)]

    def fingerprint(self) -> int:
        """Return the first 48 bits of the mark, which survive JSON; 0 without encryption."""
        return 0 if self.digest == "none" else int.from_bytes(self.mark()[:6], "big")


class Crypto:
    """One configuration of cipher, hash and key: seals packets, and opens those that others sealed with the same."""

    def __init__(self, cipher: str, hash_name: str, key: bytes | bytearray, random: Callable[[int], bytes]) -> None:
        """``key`` is the whole key file; ``random`` gives that many unpredictable bytes (``os.urandom``).

        The caller may erase the key afterwards.
        Raises ValueError for a key of a length that is not allowed, and for a cipher without a hash.
        """
        if not SMALLEST_KEY <= len(key) <= LARGEST_KEY:
            raise ValueError(f"a key has {SMALLEST_KEY} to {LARGEST_KEY} bytes, this one {len(key)}")
        if hash_name == "none":
            raise ValueError("a cipher needs a hash")
        self._new_hmac = _hmacs(key, hash_name)
        self.fingerprint = Encryption(cipher, hash_name, key).fingerprint()
        self._random = random
        self._unused = b""
        self._encrypt: Callable[[bytes], bytes] | None = None
        self._decrypt: Callable[[bytes], bytes] | None = None
        if CIPHERS[cipher]:
            cipher_key = key[: CIPHERS[cipher]]
            self._encrypt, self._decrypt = _contexts(cipher_key, random(BLOCK))
            erase(cipher_key)
        salted = BLOCK if CIPHERS[cipher] else 0
        self.overhead = Overhead(salt=salted, digest=len(self._digest(b"")), block=salted)

    def seal(self, packets: list[bytes]) -> list[bytes]:
        """What travels in the place of these packets. All are encrypted in one call."""
        if self._encrypt is None:
            return [packet + self._digest(packet) for packet in packets]
        random = self._fresh(BLOCK * len(packets))
        parts: list[bytes] = []
        ends: list[int] = []
        end = 0
        for index, packet in enumerate(packets):
            missing = BLOCK - len(packet) % BLOCK
            parts += (random[index * BLOCK : (index + 1) * BLOCK], packet, _PADDING[missing])
            end += BLOCK + len(packet) + missing
            ends.append(end)
        encrypted = self._encrypt(b"".join(parts))
        sealed = []
        start = 0
        for end in ends:
            body = encrypted[start:end]
            sealed.append(body + self._digest(body))
            start = end
        return sealed

    def _fresh(self, size: int) -> bytes:
        """Random bytes that were never given out before."""
        if len(self._unused) < size:
            self._unused = self._random(max(size, RANDOM_AT_ONCE))
        fresh, self._unused = self._unused[:size], self._unused[size:]
        return fresh

    def open(self, datagrams: list[bytes]) -> list[bytes | None]:
        """The packets that were sealed; None for a datagram that was not sealed with this key, cipher and hash."""
        size = self.overhead.digest
        bodies: list[bytes | None] = []
        for datagram in datagrams:
            body = datagram[: max(0, len(datagram) - size)]
            genuine = len(body) > 0 and _compare_digest(self._digest(body), datagram[len(body) :])
            bodies.append(body if genuine else None)
        if self._decrypt is None:
            return bodies
        whole = [body if body is not None and len(body) > BLOCK and len(body) % BLOCK == 0 else b"" for body in bodies]
        plain = self._decrypt(b"".join(whole))
        opened: list[bytes | None] = []
        start = 0
        for body in whole:
            end = start + len(body)
            opened.append(_without_padding(plain, start + BLOCK, end) if body else None)
            start = end
        return opened

    def _digest(self, content: bytes) -> bytes:
        context = self._new_hmac()
        context.update(content)
        digest: bytes = context.finalize()
        return digest


def _hmacs(key: Any, hash_name: str) -> Callable[[], Any]:
    """What makes contexts that have taken the key already. Older releases of cryptography accept a bytearray undeclared."""
    # Only a node that seals its packets loads the library.
    from cryptography.hazmat.primitives.hashes import MD5, SHA1, SHA256, SHA384, SHA512
    from cryptography.hazmat.primitives.hmac import HMAC

    hashes = {each.name: each for each in (MD5(), SHA1(), SHA256(), SHA384(), SHA512())}
    return HMAC(key, hashes[hash_name]).copy


def _contexts(key: Any, iv: bytes) -> tuple[Callable[[bytes], bytes], Callable[[bytes], bytes]]:
    from cryptography.hazmat.primitives.ciphers import Cipher
    from cryptography.hazmat.primitives.ciphers.algorithms import AES
    from cryptography.hazmat.primitives.ciphers.modes import CBC

    cipher: Any = Cipher(AES(key), CBC(iv))
    return cipher.encryptor().update, cipher.decryptor().update


def _without_padding(plain: bytes, start: int, end: int) -> bytes | None:
    count = plain[end - 1]
    return plain[start : end - count] if 1 <= count <= BLOCK and plain[end - count : end] == _PADDING[count] else None
