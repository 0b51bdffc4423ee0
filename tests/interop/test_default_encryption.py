"""What Corosync after 3.1 changes about encryption: it is on by default, and the ciphers have second names."""

import re

import pytest

from corosynclab import wait_until
from corosynclab.lab import ENCRYPTED_KNET
from tests.interop.operated import operated

pytestmark = [pytest.mark.interop, pytest.mark.extensive]
UNSTATED = "its file has no crypto_cipher"


def hide_encryption(cluster):
    """Make Corosync 3.1 encrypt without the keys in its file or map. It drops them from the map even if it refuses the file."""
    texts = {node: re.sub(r".*crypto_(cipher|hash).*\n", "", node.file.read_text()) for node in cluster.lab}
    for node, text in texts.items():
        node.file.write_text(text.replace("token: 2000", "token: 1"))
    cluster[1].run("corosync-cfgtool", "-R", check=False)
    for node, text in texts.items():
        wait_until(lambda node=node: "crypto_" not in node.run("corosync-cmapctl", "totem.").stdout, "the refused reload")
        node.file.write_text(text)


@pytest.mark.parametrize("cipher", ["aes256", "none"])
def test_the_commands_believe_the_running_daemon(cipher):
    encrypted = cipher != "none"
    totem = ENCRYPTED_KNET | ({} if encrypted else {"crypto_cipher": "none", "crypto_hash": "none"})
    with operated(2, links=1, upstream=(1, 2), totem=totem) as cluster:
        cluster.lab.start()
        hide_encryption(cluster)
        for line in ("doctor", "config check"):
            text = cluster.ctl(1, line)[1]
            assert (UNSTATED in text, "not encrypted" in text) == (encrypted, not encrypted), text
        assert f"crypto_cipher: {cipher}\n" in cluster.ctl(1, f"config convert {cluster[1].file}")[1]
        if encrypted:
            cluster.stand_in_for_ssh()
            for line in ("config set totem.crypto_cipher=aes256 totem.crypto_hash=sha256", "config check"):
                status, text = cluster.ctl(1, line)
                assert status == 0, text


def test_the_new_spelling_is_the_same_cipher():
    with operated(2, links=1, upstream=(1,), totem=ENCRYPTED_KNET) as cluster:
        cluster.lab.start()
        cluster[2].stop()
        cluster[2].file.write_text(cluster[2].file.read_text().replace("aes256", "aes-256-cbc"))
        cluster.lab.start(2)
        assert "aes-256-cbc" in cluster[2].run("corosync-cmapctl", "-g", "totem.crypto_cipher").stdout
        assert cluster.ctl(2, "wait --members all")[0] == 0
