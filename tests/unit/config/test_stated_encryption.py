"""A corosync.conf whose author may expect encryption never runs in clear, and the package refuses the same files."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from corosyncctl.__main__ import main
from corosyncctl.commands import install
from corosyncctl.config_files.conversion import convert
from corosyncd.config import knet
from corosyncd.config.load import THIS_HOST, load

FUNCTIONS = Path(__file__).parents[3] / "packaging/debian/functions.sh"
REST = "nodelist {\n  node {\n    ring0_addr: 127.0.0.1\n    nodeid: 1\n  }\n}\nquorum {\n  provider: corosync_votequorum\n}\n"
NEVER, WITH_A_KEY, ALWAYS = "never", "with a key", "always"
REFUSED = {
    "": WITH_A_KEY,
    "crypto_hash: sha256": WITH_A_KEY,
    "crypto_model: openssl": WITH_A_KEY,
    "transport: knet": WITH_A_KEY,
    "# crypto_cipher: none": WITH_A_KEY,
    "interface {\n  linknumber: 0\n  crypto_cipher: none\n}": WITH_A_KEY,
    "keyfile: /no/such/key": ALWAYS,
    f"key: {'k' * 128}": ALWAYS,
    "secauth: yes": ALWAYS,
    "secauth: no": ALWAYS,
    "secauth: On": ALWAYS,
    "secauth: yes\ntransport: udpu": ALWAYS,
    "secauth: yes\ncrypto_cipher: none": ALWAYS,
    "secauth: yes\ncrypto_hash: none": ALWAYS,
    "secauth: yes\ncrypto_hash: sha256": ALWAYS,
    "secauth: yes\ncrypto_cipher: aes256": ALWAYS,
    "secauth: yes\ncrypto_cipher: aes256\ncrypto_hash: sha256": NEVER,
    "crypto_cipher: none\ncrypto_hash: none\nsecauth: false": NEVER,
    "secauth: yes\ncrypto_cipher: none\ncrypto_hash: none\ntransport: udpu": NEVER,
    "crypto_cipher: aes-128-cbc\ncrypto_hash: sha256": ALWAYS,
    "crypto_cipher: aes256": ALWAYS,
    "secauth: on\nsecauth: yes": ALWAYS,
    "transport: udpu\ntransport: knet": WITH_A_KEY,
    "}\ntotem.secauth: on\ntotem {": NEVER,
    "secauth: on": NEVER,
    "\tsecauth :\toff \r": NEVER,
    "crypto_cipher: none": NEVER,
    "crypto_hash: none": NEVER,
    "crypto_cipher: none\ncrypto_hash: sha256": NEVER,
    "interface {\n  linknumber: 0\n}\ncrypto_cipher: aes256\ncrypto_hash: sha256": NEVER,
    "transport: udpu": NEVER,
}
"""When a file is refused, by the settings of its totem section."""


@pytest.fixture(autouse=True)
def state_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))  # Only root can use the default one.


@pytest.fixture
def key(tmp_path, monkeypatch):
    path = tmp_path / "authkey"
    path.write_bytes(bytes(256))
    path.chmod(0o400)
    monkeypatch.setattr(knet, "KEY_FILE", str(path))
    return path


def written(folder, settings):
    path = folder / "corosync.conf"
    path.write_text(f"totem {{\n  version: 2\n{settings}\n}}\n{REST}")
    return str(path)


@pytest.mark.parametrize("has_key", [True, False])
@pytest.mark.parametrize("settings", REFUSED)
def test_the_daemon_and_the_package_refuse_the_same_files(tmp_path, key, settings, has_key):
    if not has_key:
        key.unlink()
    path = written(tmp_path, settings)
    is_refused = REFUSED[settings] == ALWAYS or (REFUSED[settings] == WITH_A_KEY and has_key)
    assert any(error.key in knet.ENCRYPTION_KEYS for error in load(path).errors) == is_refused
    script = '. "$1"; CONFIGURATION=$2 KEY=$3 YAML=$2.absent; refuse_unclear_encryption'
    preinst = subprocess.run(["sh", "-ec", script, "sh", FUNCTIONS, path, key], capture_output=True, text=True, check=False)
    assert (preinst.returncode, preinst.stderr.startswith("corosyncd: ")) == (int(is_refused), is_refused)


def test_the_refusal_shows_both_choices_and_does_not_call_the_ring_unencrypted(tmp_path, key):
    loaded = load(written(tmp_path, ""))
    (error,) = loaded.errors
    assert "'crypto_cipher: aes256' and, if there is no hash, 'crypto_hash: sha256'" in error.message
    assert "'crypto_cipher: none'" in error.message
    assert loaded.warnings == []


def test_the_refusal_of_an_unknown_secauth_says_that_it_has_meant_off(tmp_path, key):
    (error,) = load(written(tmp_path, "secauth: yes")).errors
    assert "Corosync takes any other value for off" in error.message


@pytest.mark.parametrize(("cipher", "digest"), [("aes128", "sha512"), ("none", "none")])
def test_an_unknown_secauth_that_decides_nothing_is_a_warning_in_both_formats(tmp_path, key, cipher, digest):
    path = written(tmp_path, f"secauth: yes\ncrypto_cipher: {cipher}\ncrypto_hash: {digest}")
    converted = convert(path)
    assert (converted.errors, converted.notes) == ([], [])
    (tmp_path / "converted.yaml").write_text(converted.text)
    for loaded in map(load, (path, str(tmp_path / "converted.yaml"))):
        assert (loaded.errors, loaded.unclear_encryption) == ([], "")
        assert (loaded.knet["cipher"], loaded.knet["hash"]) == (cipher, digest)
        assert [each.key for each in loaded.warnings] == ["totem.secauth", *["totem.crypto_cipher"] * (digest == "none")]


@pytest.mark.parametrize("rest", ["", "crypto_cipher: none\ncrypto_hash: none"])
def test_an_unknown_secauth_is_in_the_map_as_in_corosyncs(tmp_path, key, rest):
    loaded = load(written(tmp_path, f"secauth: yes\n{rest}"), host=replace(THIS_HOST, starts_corosync=lambda: True))
    assert dict(loaded.keys)["totem.secauth"].python() == "yes"


def test_strict_mode_refuses_every_unknown_secauth(tmp_path, key):
    path = written(tmp_path, "secauth: yes\ncrypto_cipher: none\ncrypto_hash: none\n}\nsystem {\nstrict: yes")
    assert [error.key for error in load(path).errors] == ["totem.secauth"]


@pytest.mark.parametrize("settings", ["", "secauth: yes", "crypto_cipher: aes256"])
def test_the_file_is_no_error_on_a_host_that_starts_corosync(tmp_path, key, settings):
    loaded = load(written(tmp_path, settings), host=replace(THIS_HOST, starts_corosync=lambda: True))
    assert loaded.errors == []
    assert loaded.unclear_encryption


@pytest.mark.parametrize("settings", ["", "secauth: yes"])
def test_a_conversion_does_not_decide_it(tmp_path, key, settings):
    converted = convert(written(tmp_path, settings))
    assert (converted.text, len(converted.errors)) == ("", 1)


def test_install_refuses_before_it_writes_anything(tmp_path, key, monkeypatch, capsys):
    monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", written(tmp_path, ""))
    monkeypatch.setattr(install, "_plan", lambda *_, **__: pytest.fail("the installation has begun"))
    assert main(["install", "--yes"]) == 1
    assert "does not say whether to encrypt" in capsys.readouterr().err
