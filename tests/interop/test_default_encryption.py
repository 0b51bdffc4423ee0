"""A cluster on Corosync whose file has no cipher. It encrypts on a default build of 3.2, and runs in clear on 3.1."""

import re

import pytest

from corosynclab.lab import ENCRYPTED_KNET
from devtools.lab.operated import operated
from tests.interop.labs import statistic

pytestmark = [pytest.mark.interop, pytest.mark.extensive]
UNSTATED = "does not say whether to encrypt"


def test_a_migration_is_refused_until_the_file_states_the_encryption_in_force():
    with operated(2, links=1, upstream=(1, 2), totem=ENCRYPTED_KNET) as cluster:
        for node in cluster.lab:
            node.file.write_text(re.sub(r".*(crypto_cipher|crypto_hash|keyfile).*\n", "", node.file.read_text()))
        cluster.lab.start()
        cluster.stand_in_for_ssh()
        is_encrypted = statistic(cluster[1], "knet.handle.tx_crypt_packets") > 0
        assert is_encrypted == ("enforce_encryption" in cluster[1].run("corosync", "-v").stdout)

        for line in ("status", "status --ssh"):
            status, text = cluster.ctl(1, line)
            assert status == 0, text
        assert UNSTATED in cluster.ctl(1, "doctor")[1]
        for line in ("config check", f"config convert {cluster[1].file}", "config set totem.token=3000"):
            status, text = cluster.ctl(1, line)
            assert (status != 0, UNSTATED in text) == (True, True), text

        stated = "totem.crypto_cipher=aes256 totem.crypto_hash=sha256" if is_encrypted else "totem.crypto_cipher=none"
        for line in (f"config set {stated}", "config check"):
            status, text = cluster.ctl(1, line)
            assert status == 0, text
        for upstream in (False, True):
            for node in cluster.lab:
                node.stop()
                node.upstream = upstream
                cluster.lab.start(node.number)
                assert (statistic(node, "knet.handle.tx_crypt_packets") > 0) == is_encrypted
