"""A key can be erased once it is loaded."""

import os

from corosyncd.knet.crypto import Crypto
from corosyncd.knet.key import erase


def test_packets_are_sealed_and_opened_after_the_key_is_erased():
    key = bytearray(os.urandom(256))
    peer = Crypto("aes256", "sha256", bytes(key), os.urandom)
    own = Crypto("aes256", "sha256", key, os.urandom)
    erase(key)
    assert not key
    assert peer.open(own.seal([b"there"])) == [b"there"]
    assert own.open(peer.seal([b"back"])) == [b"back"]
