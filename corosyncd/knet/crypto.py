"""Packet encryption and authentication: a random salt, the AES-CBC ciphertext, then an HMAC.

Creating a cipher context costs more than encrypting a packet, so one context is kept per direction. CBC chains from its last
ciphertext block, so encrypting 16 fresh random bytes yields an unpredictable block. That block is the salt, and it serves as
the IV of the packet after it, exactly as the protocol requires. The decryptor yields one garbage block per salt, which is
skipped. Source: docs/protocol/knet.md §5.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from corosyncd.knet.key import LARGEST_KEY, SMALLEST_KEY, erase
from corosyncd.knet.packets import Overhead

CIPHERS: Final = {"none": 0, "aes128": 16, "aes192": 24, "aes256": 32}
"""Key length in bytes, by cipher."""
BLOCK: Final = 16
RANDOM_BATCH: Final = 64 * BLOCK
"""Random bytes fetched per system call. One call per token would cost as much as encrypting it."""
_PADDING: Final = [bytes((count,)) * count for count in range(BLOCK + 1)]
_compare_digest: Final = hmac.compare_digest

IN_CLEAR: Final = bytes(16)
"""The ``Encryption.mark`` of an unencrypted configuration."""


class Encryption(NamedTuple):
    """The cipher, hash and key, which must be identical on all nodes."""

    cipher: str
    digest: str
    key: bytes | bytearray

    def crypto(self, random: Callable[[int], bytes]) -> Crypto | None:
        """Return a ``Crypto`` for these settings, or None if encryption is off."""
        return None if self.digest == "none" else Crypto(self.cipher, self.digest, self.key, random)

    def mark(self) -> bytes:
        """Return 16 bytes that identify this configuration without revealing the key."""
        settings = f"{self.cipher} {self.digest}".encode()
        return IN_CLEAR if self.digest == "none" else hmac.digest(self.key, settings, "sha256")[: len(IN_CLEAR)]

    def fingerprint(self) -> int:
        """Return the first 48 bits of the mark, which survive JSON; 0 without encryption."""
        return 0 if self.digest == "none" else int.from_bytes(self.mark()[:6], "big")


class Crypto:
    """Seals (encrypts and signs) and opens (verifies and decrypts) packets with one cipher, hash and key."""

    def __init__(self, cipher: str, hash_name: str, key: bytes | bytearray, random: Callable[[int], bytes]) -> None:
        """``key`` is the whole key file; ``random`` is a secure source such as ``os.urandom``.

        The caller may erase the key afterwards. Raises ValueError for an invalid key length or a cipher without a hash.
        """
        if not SMALLEST_KEY <= len(key) <= LARGEST_KEY:
            raise ValueError(f"a key has {SMALLEST_KEY} to {LARGEST_KEY} bytes, this one {len(key)}")
        if hash_name == "none":
            raise ValueError("a cipher needs a hash")
        self._new_hmac = _hmacs(key, hash_name)
        self.fingerprint = Encryption(cipher, hash_name, key).fingerprint()
        self._random = random
        self._pool, self._used = b"", 0
        self._encrypt: Callable[[bytes], bytes] | None = None
        self._decrypt: Callable[[bytes], bytes] | None = None
        if CIPHERS[cipher]:
            cipher_key = key[: CIPHERS[cipher]]
            self._encrypt, self._decrypt = _contexts(cipher_key, random(BLOCK))
            erase(cipher_key)
        salted = BLOCK if CIPHERS[cipher] else 0
        self._digest_size = len(self._digest(b""))
        self.overhead = Overhead(salt=salted, digest=self._digest_size, block=salted)

    def seal(self, packets: list[bytes]) -> list[bytes]:
        """Return the sealed form of each packet, encrypting them all in one call."""
        if self._encrypt is None:
            return [packet + self._digest(packet) for packet in packets]
        if len(packets) == 1:  # A token, a ping or a short frame.
            body = self._encrypt(self._fresh(BLOCK) + packets[0] + _PADDING[BLOCK - len(packets[0]) % BLOCK])
            return [body + self._digest(body)]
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
        """Return ``size`` unused random bytes."""
        if self._used + size > len(self._pool):
            self._pool, self._used = self._random(max(size, RANDOM_BATCH)), 0
        self._used += size
        return self._pool[self._used - size : self._used]

    def open(self, datagrams: list[bytes]) -> list[bytes | None]:
        """Return the plaintext of each datagram, or None for one that fails authentication or decryption."""
        if self._decrypt is None:
            return [self._verified(datagram) or None for datagram in datagrams]
        if len(datagrams) == 1:
            body = self._ciphertext(datagrams[0])
            return [_without_padding(self._decrypt(body), BLOCK, len(body)) if body else None]
        whole = [self._ciphertext(datagram) for datagram in datagrams]
        plain = self._decrypt(b"".join(whole))
        opened: list[bytes | None] = []
        start = 0
        for body in whole:
            end = start + len(body)
            opened.append(_without_padding(plain, start + BLOCK, end) if body else None)
            start = end
        return opened

    def _verified(self, datagram: bytes) -> bytes:
        """Return a datagram without its digest; empty unless that is genuine."""
        size = len(datagram) - self._digest_size
        if size <= 0:
            return b""
        body = datagram[:size]
        return body if _compare_digest(self._digest(body), datagram[size:]) else b""

    def _ciphertext(self, datagram: bytes) -> bytes:
        """Like ``_verified``, but also empty unless a salt and whole blocks remain. A partial block would stay in the context."""
        body = self._verified(datagram)
        return body if len(body) > BLOCK and len(body) % BLOCK == 0 else b""

    def _digest(self, content: bytes) -> bytes:
        context = self._new_hmac()
        context.update(content)
        digest: bytes = context.finalize()
        return digest


def why_unusable(cipher: str, hash_name: str) -> str:
    """Seal and open a trial packet, and return the reason if that fails, as it does for MD5 in FIPS mode."""
    try:
        crypto = Crypto(cipher, hash_name, bytes(SMALLEST_KEY), bytes)
        crypto.open(crypto.seal([bytes(BLOCK)]))
    except Exception as error:  # The type depends on the versions of cryptography and OpenSSL.
        return str(error) or type(error).__name__
    return ""


def _hmacs(key: Any, hash_name: str) -> Callable[[], Any]:
    """Return a factory for keyed HMAC contexts. ``key`` is Any: older cryptography stubs do not declare bytearray."""
    # Imported late, so that unencrypted nodes do not load the library.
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
