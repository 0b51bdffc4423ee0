"""No typo beside an inline key makes an error, the map, a diff or a bundle's copy of the file show it."""

import random
import string

import pytest

from corosyncctl.commands.arguments import parse
from corosyncd.config import schema, source
from corosyncd.config.load import HostFacts, load
from corosyncd.config.redaction import redacted

FILES = {
    "conf": "totem {{\n{}}}\nnodelist {{\n  node {{\n    name: a\n    nodeid: 1\n    ring0_addr: 127.0.0.1\n  }}\n}}\n",
    "yaml": "totem:\n{}nodelist:\n  node:\n    - name: a\n      nodeid: 1\n      ring0_addr: 127.0.0.1\n",
}
SETTINGS = ("version: 2", "cluster_name: x", "token: 3000", "crypto_cipher: aes256", "crypto_hash: sha256")
ALPHANUMERIC = string.ascii_letters + string.digits
ALPHABETS = ("0123456789abcdef", ALPHANUMERIC + "+/", ALPHANUMERIC + "!$%&*()-_=.;<>?@", string.ascii_lowercase + " " * 4)
HOST = HostFacts(name=lambda: "a", addresses=lambda: ["127.0.0.1"], check_libraries=lambda _: None)
PIECE = 12


def configuration(rng, suffix):
    key = "x" + "".join(rng.choices(rng.choice(ALPHABETS), k=rng.choice((126, 170, 340)))) + "x"
    forms = [key] if suffix == "conf" else [key, f'"{key}"', f">-\n    {key[:64]}\n    x{key[64:]}"]
    lines = [*SETTINGS, "# a comment", f"key: {rng.choice(forms)}"]
    rng.shuffle(lines)
    return FILES[suffix].format("".join(f"  {line}\n" for line in lines)), key


def damaged(rng, text):
    begin = text.index("  key: ")
    end = text.index("\n", begin)
    at = rng.choice([begin + rng.randrange(-3, 9), end + rng.randrange(-1, 3), rng.randrange(begin, end)])
    line, others = text[begin : end + 1], text[:begin] + text[end + 1 :]
    return rng.choice(
        [
            text[:at] + text[at + 1 :],
            text[:at] + rng.choice("\n\t :{}[]#\"'*&!|,=;\xa0") + text[at + rng.randrange(2) :],
            text[:at] + "\n" + text[at:],
            text.replace("key:", rng.choice(["keyfile:", "kye:", "Key:", "key =", "key", "", "token:", "key {", "#key:"])),
            text.replace("  key", rng.choice(["key", "    key", "\tkey", "  - key"])),
            text.replace("\n  key", " key"),
            text.replace("\n", "\r"),
            text[:at],
            text + line,
            others + line,
        ]
    )


def leaked(key, output):
    return [key[at : at + PIECE] for at in range(len(key) - PIECE + 1) if key[at : at + PIECE] in output][:1]


@pytest.mark.extensive
@pytest.mark.parametrize("batch", range(5))
@pytest.mark.parametrize("suffix", FILES)
def test_damaged_file_does_not_reveal_its_key(tmp_path, capsys, suffix, batch):
    good, bad, leaks = tmp_path / f"good.{suffix}", tmp_path / f"bad.{suffix}", []
    diff = parse(["config", "diff", str(good), str(bad)])
    for seed in range(100 * batch, 100 * (batch + 1)):
        rng = random.Random(seed)
        text, key = configuration(rng, suffix)
        good.write_text(text)
        bad.write_text(text := damaged(rng, text))
        outcome = load(str(bad), host=HOST)
        diff.run(diff)
        outputs = {"problems": outcome.errors + outcome.warnings, "map": outcome.keys, "diff": capsys.readouterr()}
        leaks += [(seed, place) for place, output in (outputs | {"file": redacted(text)}).items() if leaked(key, str(output))]
    assert leaks == []


def test_two_default_files_with_different_keys(tmp_path, monkeypatch):
    monkeypatch.setattr(source, "DEFAULT_FILES", [str(tmp_path / f"corosync.{suffix}") for suffix in FILES])
    keys = []
    for suffix in FILES:
        text, key = configuration(random.Random(suffix), suffix)
        (tmp_path / f"corosync.{suffix}").write_text(text)
        keys.append(key)
    errors = load(host=HOST).errors
    assert (errors[0].key, leaked("".join(keys), str(errors))) == ("totem.key", [])


@pytest.mark.parametrize(
    "text",
    [
        "totem {\n  key: hunter2-hunter2\n}\n",
        "totem {\n  #key: hunter2-hunter2\n",
        "totem: {version: 2, key: hunter2-hunter2}\n",
        "totem:\n  key: >\n    hunter2\n    hunter2\n broken: [",
        f"# the old one was {'hunter2' * 19}\n",
    ],
)
def test_short_or_commented_key_is_redacted(text):
    assert "hunter2" not in redacted(text)


@pytest.mark.parametrize(
    "line",
    [
        "# The key is rotated every year, " + "and so on " * 20,
        "# note: " + "and so on " * 20,
        "#" * 130,
        "#" + "-" * 130,
        "exec_ping: /usr/bin/ping " + "-q " * 50,
        "logfile: " + "/directory" * 15 + "/corosync.log",
        "auto_tie_breaker_node: " + "100 " * 40,
        "- {" + ", ".join(f"ring{link}_addr: 2001:db8:abcd::{link}" for link in range(8)) + "}",
    ],
)
def test_ordinary_long_lines_stay(line):
    text = f"totem {{\n  {line}\n  keyfile: /etc/corosync/authkey\n}}\n"
    assert redacted(text) == text


def test_section_of_an_application_keeps_its_key(tmp_path):
    file = tmp_path / "corosync.conf"
    file.write_text(
        FILES["conf"].format("version: 2\n") + f"system {{\nstate_dir: {tmp_path}\n}}\nshop {{\nkey: {'a1' * 70}\n}}\n"
    )
    assert dict(load(str(file), host=HOST).keys)["shop.key"].python() == "a1" * 70


def test_no_setting_is_taken_for_a_part_of_the_previous_value():
    names = {"exec_ping-GW", *(name for section in schema.SECTIONS for name in schema.names(section))} - {"key"}
    assert [name for name in sorted(names) if name not in redacted(f"  key: {'a1' * 70}\n  {name}: yes\n")] == []


def test_comment_about_the_key_does_not_garble_errors(tmp_path):
    file, errors = tmp_path / "corosync.conf", []
    for comment in ("#", "# Create the key: corosync-keygen -k /nonexistent/authkey"):
        file.write_text(FILES["conf"].format("\n".join((*SETTINGS, comment, "keyfile: /nonexistent/authkey\n"))))
        errors.append(load(str(file), host=HOST).errors)
    assert errors[0] == errors[1] != []


def test_path_in_place_of_the_key_does_not_garble_errors(tmp_path):
    file = tmp_path / "corosync.conf"
    system = f"system {{\n    state_dir: {tmp_path}\n    run_dir: {tmp_path}\n}}\n"
    file.write_text(FILES["conf"].format("\n".join((*SETTINGS, "key: /etc/corosync/authkey\n"))) + system)
    assert "corosync-keygen" in load(str(file), host=HOST).errors[0].message
