"""Validation of knet's encryption, key and compression settings.

Source: corosync.conf(5); docs/protocol/configuration.md §3, §4 and §13, docs/protocol/knet.md §5.1.
"""

from __future__ import annotations

import os
import stat
from dataclasses import replace
from importlib.util import find_spec
from typing import Final

from corosyncd.config.document import Document
from corosyncd.config.problems import Problem
from corosyncd.config.schema import OnOff
from corosyncd.extras import how_to_install
from corosyncd.icmap.values import text
from corosyncd.knet import compression, crypto
from corosyncd.knet.key import KEY_FILE, LARGEST_KEY, SMALLEST_KEY, erase

NODE_ID_LIMIT: Final = 1 << 16
ENCRYPTION_KEYS: Final = frozenset(("totem.crypto_cipher", "totem.crypto_hash", "totem.secauth"))
"""If none of these is set, a YAML file is rejected. So is a corosync.conf that has a key; without one, it is unencrypted."""
SECAUTH: Final = {"totem.crypto_cipher": "aes256", "totem.crypto_hash": "sha256"}
"""The defaults that ``secauth: on`` sets."""
_UNSTATED: Final = (
    "there is a key, but the file does not say whether to encrypt, and Corosync's default depends on its version. To encrypt, as "
    "3.2 does, add 'crypto_cipher: aes256' and, if there is no hash, 'crypto_hash: sha256' to the totem section on every node. "
    "To run in clear, as 3.1 does, add 'crypto_cipher: none'"
)
_NEEDS_HASH: Final = "needs a hash; add 'crypto_hash: sha256'"
_OTHERS: Final = stat.S_IRWXG | stat.S_IRWXO


def used(document: Document) -> bool:
    """Return whether the transport is knet, the default. An invalid transport does not count as knet."""
    return document.text_or_default("totem.transport") == "knet" and not document.problems.refused("totem.transport")


def encryption(document: Document) -> tuple[str, str]:
    """Return the cipher and the hash. ``secauth: on`` makes them default to aes256 and sha256."""
    defaults = SECAUTH if document.text("totem.secauth") == "on" else {}
    cipher, digest = (document.text(key, defaults.get(key, "none")) for key in SECAUTH)
    return cipher, digest


def check(document: Document) -> None:
    """Validate the settings that are specific to knet."""
    cipher, digest = encryption(document)
    if not ENCRYPTION_KEYS & document.values.keys() and not document.is_corosync_conf:
        message = (
            "encryption must be set explicitly: 'crypto_cipher: aes256' and 'crypto_hash: sha256' in the totem section, with "
            "a key from corosync-keygen, or 'crypto_cipher: none'"
        )
        document.error("totem.crypto_cipher", message, "aes256, aes192, aes128, none")
    elif cipher != "none" and digest == "none":
        message = f"{cipher} {_NEEDS_HASH}"
        document.error("totem.crypto_hash", message, "sha256, sha384, sha512", found=digest)
    elif digest == "none" and not any(map(is_unclear, document.problems.errors)):
        message = "the ring's packets are not encrypted: any host on this network can read and forge them"
        document.warning("totem.crypto_cipher", message, found="none")
    if document.text("totem.knet_compression_model") == "lzo2":
        document.error("totem.knet_compression_model", "lzo2 is not supported; choose another model", "zlib, lz4, zstd …")
    for link in document.links:
        key = f"totem.interface.{link}.knet_transport"
        if document.text(key, "udp") != "udp":
            document.error(key, "SCTP links are not supported; remove this key, on every node", "udp")


def check_secauth(document: Document) -> None:
    """Explain the error for an unknown ``secauth``, or make it a warning if the file states both the cipher and the hash.

    Its author may have meant ``on``, which matters only where that would supply a default. The package's preinst has the
    same rule.
    """
    problems, errors = document.problems, []
    is_harmless = SECAUTH.keys() <= document.values.keys() and not problems.strict
    for error in problems.errors:
        if (error.key, error.allowed) != ("totem.secauth", OnOff.allowed):
            errors.append(error)
            continue
        document.values.setdefault(error.key, text(error.found))  # As in Corosync's map, with which the file may be compared.
        if is_harmless:
            message = f"{error.message}; remove it, since crypto_cipher and crypto_hash take precedence"
            problems.warnings.append(replace(error, message=message, status=0))
        else:
            errors.append(replace(error, message=f"{error.message}; Corosync takes any other value for off"))
    problems.errors = errors


def check_stated(document: Document) -> None:
    """Refuse a corosync.conf that has a key available, and leaves the cipher to Corosync's default.

    That default is aes256 in 3.2, and none in 3.1 and in some builds of 3.2. A guess would either isolate the node, or silently
    turn encryption off. The package's preinst has the same rule.
    """
    is_stated = (
        any(key in document.values or document.problems.refused(key) for key in ("totem.crypto_cipher", "totem.secauth"))
        or document.text("totem.crypto_hash") == "none"
    )
    if is_stated or not document.is_corosync_conf or not used(document):
        return
    if {"totem.key", "totem.keyfile"} & document.values.keys() or os.path.exists(KEY_FILE):
        document.error("totem.crypto_cipher", _UNSTATED, "aes256, aes192, aes128, none")


def is_unclear(error: Problem) -> bool:
    """Return whether an error means that the file does not tell whether or how to encrypt. Corosync may well run with it."""
    return error.key == "totem.secauth" or error.message == _UNSTATED or error.message.endswith(_NEEDS_HASH)


def check_libraries(document: Document) -> None:
    """Check that this Python can encrypt and compress as configured. Settings that ``check`` has rejected are skipped."""
    cipher, digest = encryption(document)
    if digest != "none" and find_spec("cryptography") is None:
        message = "cipher and hash need the Python package cryptography; run pip install cryptography"
        document.error("totem.crypto_hash", message, found=digest)
    elif digest != "none":
        _try_encryption(document, cipher, digest)
    model = document.text("totem.knet_compression_model", "none")
    if (package := compression.PACKAGES.get(model)) and find_spec(package) is None:
        message = f"{model} needs the Python package {package}; {how_to_install('compression')}"
        document.error("totem.knet_compression_model", message, "zlib, lzma, bzip2")
    elif model != "lzo2" and (reason := compression.why_unusable(model)):
        message = f"{model} does not work on this host ({reason}); choose another model"
        document.error("totem.knet_compression_model", message, "none, zlib", found=model)


def _try_encryption(document: Document, cipher: str, digest: str) -> None:
    if reason := crypto.why_unusable("none", digest):
        message = f"{digest} does not work on this host ({reason}); choose a hash that its OpenSSL allows"
        document.error("totem.crypto_hash", message, "sha256, sha384, sha512", found=digest)
    elif reason := crypto.why_unusable(cipher, digest):
        message = f"{cipher} does not work on this host ({reason}); choose a cipher that its OpenSSL allows"
        document.error("totem.crypto_cipher", message, "aes256, aes192, aes128", found=cipher)


def read_key(document: Document) -> bytearray:
    """Return the encryption key, in a buffer that can be erased. It is empty if encryption is off or the key cannot be read."""
    if encryption(document)[1] == "none":
        return bytearray()
    if "totem.keyfile" in document.values or "totem.key" not in document.values:
        key = _read_key_file(document, document.text("totem.keyfile", KEY_FILE))
    else:
        key = bytearray(f"{document.text('totem.key')}\0", "utf-8", "surrogateescape")  # Corosync includes the NUL.
    if key is not None and not SMALLEST_KEY <= len(key) <= LARGEST_KEY:
        message = f"the key has {len(key)} bytes; create one with corosync-keygen and copy it to every node"
        allowed, accepted = f"{SMALLEST_KEY} to {LARGEST_KEY} bytes", len(key) > LARGEST_KEY
        document.error("totem.keyfile", message, allowed, found=str(len(key)), upstream_accepts=accepted)
    if key is None:
        return bytearray()
    del key[LARGEST_KEY:]
    return key


def _read_key_file(document: Document, path: str) -> bytearray | None:
    advice = "create one with corosync-keygen and copy it to every node"
    buffer = bytearray(LARGEST_KEY + 1)
    try:
        with open(path, "rb", buffering=0) as file:
            mode = os.fstat(file.fileno()).st_mode
            size = 0
            while count := file.readinto(memoryview(buffer)[size:]):
                size += count
            key = buffer[:size]
    except OSError as error:
        message = f"the key file {path} cannot be read: {error.strerror}" + f"; {advice}" * isinstance(error, FileNotFoundError)
        document.error("totem.keyfile", message, "a key file", found=path)
        return None
    finally:
        erase(buffer)
    if mode & _OTHERS:
        message = f"the key file {path} is accessible to other users; run chmod 0400 {path}, and rotate the key"
        document.error("totem.keyfile", message, "0400", found=f"{stat.S_IMODE(mode):04o}", upstream_accepts=True)
    return key
