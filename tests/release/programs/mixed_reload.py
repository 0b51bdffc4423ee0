"""Change the cipher and the compression of a ring with one upstream node, each in a single reload.

zstd is left out: libknet can crash when it is switched on or off (docs/howto/reconfiguration.md).
"""

from corosynclab import Lab
from corosynclab.lab import ENCRYPTED_KNET
from tests.release.programs.traffic import exchange, group

UPSTREAM = 3
CHANGES = (
    ("aes128", "sha512", "zlib"),
    ("aes192", "sha1", "lz4"),
    ("aes256", "sha384", "lzma"),
    ("aes128", "sha256", "bzip2"),
    ("aes256", "sha512", "zlib"),
    ("aes192", "sha256", "lz4hc"),
)

# Upstream drops the old key at once. The token timeout must cover the time that a busy host takes to read the new one.
with Lab(3, namespaces=True, upstream=[UPSTREAM], totem=ENCRYPTED_KNET | {"token": 15_000}) as lab:
    lab.start()
    with group(lab) as clients:
        for step, (cipher, digest, model) in enumerate(CHANGES):
            for node in lab:
                lab.configure(node, totem={"crypto_cipher": cipher, "crypto_hash": digest, "knet_compression_model": model})
            lab[UPSTREAM if step % 2 else 1].run("corosync-cfgtool", "-R")
            for _ in range(20):
                exchange(lab, clients, 20_000)
            for node in lab:
                shown = node.run("corosync-cmapctl", "-g", "totem.crypto_cipher", "totem.knet_compression_model").stdout
                assert [line.split()[-1] for line in shown.splitlines()] == [cipher, model]
                node.poll(["corosync-cfgtool", "-s"], lambda links: links.count("\tconnected") == 2, "both peers connected")
print("all nodes survived")
