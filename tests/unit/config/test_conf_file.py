"""The grammar of corosync.conf, and what it permits that YAML does not (docs/protocol/configuration.md §1, §2).

``tests/interop/test_configuration.py`` checks the same files against Corosync itself.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from corosyncd.config.conf_file import parse
from corosyncd.config.problems import LoadedConfiguration, Place, Problems
from corosyncd.config.tree import Mapping, Node, Scalar
from corosyncd.icmap.values import text, uint32
from tests.support.config_files import errors, load_text, warnings
from tests.unit.config.files import NODES, QUORUM, conf


def plain(node: Node) -> object:
    """A tree as dicts, lists and texts."""
    if isinstance(node, Scalar):
        return node.text
    if isinstance(node, Mapping):
        return {key.text: plain(value) for key, value in node.entries}
    return [plain(item) for item in node.items]


def tree(content: str) -> object:
    problems = Problems()
    root = parse("f", content.encode(), problems)
    assert problems.errors == []
    return plain(root)


def load(tmp_path: Path, content: str) -> LoadedConfiguration:
    return load_text(tmp_path, content, name="corosync.conf")


@pytest.mark.parametrize(
    ("line", "key", "value"),
    [
        ("token: 1000", "token", "1000"),
        ("  token  :\t1000 \t", "token", "1000"),
        ("token:1000\r", "token", "1000"),
        ("name: a:b # c", "name", "a:b # c"),
        ("name: }", "name", "}"),
        ("name:", "name", ""),
        ("name:: a", "name", ": a"),
        ("name ::: a", "name", ":: a"),
        (": a", ":", "a"),
        ("key: \xa0x", "key", "\xa0x"),
    ],
)
def test_a_line_splits_at_its_first_colon(line: str, key: str, value: str) -> None:
    assert tree(f"totem {{\n{line}\n}}") == {"totem": {key: value}}


@pytest.mark.parametrize("opening", ["totem {", "totem{", "totem: {", "  totem :{ \t", "totem {\r"])
def test_a_section_may_be_opened_in_several_ways(opening: str) -> None:
    assert tree(f"# x: {{\n\n{opening}\n  # b: 2\n  a: 1\n}}") == {"totem": {"a": "1"}}


def test_what_is_given_again_becomes_a_list_and_a_dotted_section_is_a_nested_one() -> None:
    assert tree("a {\nx: 1\n}\nb {\n}\na {\nx: 2\nx: 3\n}\nc.d {\ny: 1\n}\n") == {
        "a": [{"x": "1"}, {"x": ["2", "3"]}],
        "b": {},
        "c": {"d": {"y": "1"}},
    }


def test_keys_values_and_sections_know_their_places() -> None:
    root = parse("f", b"\n totem {\n  token:  10\n}\n", Problems())
    (key, section) = root.entries[0]
    assert isinstance(section, Mapping)
    assert (key.place, section.place) == (Place("f", 2, 2), Place("f", 2, 2))
    assert [(key.place, value.place) for key, value in section.entries] == [(Place("f", 3, 3), Place("f", 3, 11))]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("totem\n{\n}\n", "f:1:1: the line has no value; write 'key: value', or '{' after a section name"),
        ("a {\n", "f:1:1: a: the section a is not closed; add a line with '}' after its last key"),
        ("a {\n}\n}\n", "f:3:1: no section is open that this '}' could close; remove it, or look for a missing '{' above"),
        ("a {\n} b\n", "f:2:1: a: '}' closes a section and must be on its own line"),
        (
            "a { b: 1 }\nc {\n}\n",
            "f:1:5: nothing may follow '{', which opens a section; put the rest on the",
        ),
        (
            "a {\nb: x{y\n}\n",
            "f:2:6: a: nothing may follow '{', which opens a section; put the rest on the next",
        ),
        ("{\n}\n", "f:1:1: the section has no name; write it before '{', as in 'totem {'"),
        ("a {\nb: " + "x" * 508 + "\n}\n", "f:2:1: the line has 511 bytes, and the limit is 510; shorten it"),
        ("a {\nb: \0\n}\n", "f:2:1: the line contains NUL bytes; save the file as plain text"),
        ("\ufeffa {\n}\n", "f:1:1: the file begins with a byte order mark; save it as UTF-8 without one"),
        ("totem:\n  version: 2\n", "f:1:1: no section is opened in this file, as in 'totem {'; if it is YAML, its name must end"),
    ],
)
def test_the_error_for_a_line_that_corosync_refuses_says_what_to_do(content: str, message: str) -> None:
    problems = Problems()
    parse("f", content.encode(), problems)
    assert str(problems.errors[0]).startswith(message)


@pytest.mark.extensive
def test_sections_cannot_be_nested_without_end() -> None:
    problems = Problems()
    parse("f", b"ab {\n" * 10_000, problems)
    assert "255 or more characters" in problems.errors[0].message


def test_zeros_at_the_end_of_the_file_are_nothing() -> None:
    assert tree("a {\nb: 1\n}\n" + "\0" * 3000) == {"a": {"b": "1"}}


def test_the_same_cluster_gives_the_same_keys_in_both_formats(tmp_path: Path) -> None:
    loaded = load(tmp_path, conf("  token: 02000\n  interface {\n    mcastport: 5500\n  }\n"))
    assert errors(loaded) + warnings(loaded) == []
    yaml = "totem: {version: 2, transport: udpu, token: 2000, interface: {mcastport: 5500}}\nnodelist: {node: ["
    yaml += "{ring0_addr: 10.84.0.1, name: node1, nodeid: 1}, {ring0_addr: 10.84.0.2, name: node2, nodeid: 2}]}\n"
    assert loaded.keys == load_text(tmp_path, yaml + "quorum: {provider: corosync_votequorum}\n").keys


def test_without_a_word_about_encryption_the_ring_is_not_encrypted(tmp_path: Path) -> None:
    """As with Corosync; in YAML it must be said."""
    loaded = load(tmp_path, conf().replace("udpu", "knet"))
    assert errors(loaded) == []
    assert warnings(loaded)[0].endswith("the ring's packets are not encrypted: any host on this network can read and forge them")
    assert loaded.settings["knet"]["cipher"] == "none"


@pytest.mark.parametrize(
    ("file", "gist"),
    [
        (conf("  block_unlisted_ips: true\n"), 'totem.block_unlisted_ips: expected one of: yes, no, got "true"'),
        (conf("  window_size: 5000\n"), "totem.window_size: The window_size parameter (5000 frames) must be between 1 and 2048"),
        (conf("  token {\n    a: 1\n  }\n"), 'totem.token: expected a value, or a list of values, got "a section"'),
        (conf("  :x\n"), "totem: there is no key before ':'"),
        (conf("  tokn: 5\n"), 'totem.tokn: unknown key: did you mean "token"?'),
        (conf("  interface {\n    ringnumber: 0\n  }\n"), "totem.interface.ringnumber: this key is obsolete: write linknumber"),
        (conf("  interface {\n    mcastaddr: 10.1.1.1\n  }\n"), 'totem.interface.0.mcastaddr: "10.1.1.1" is not a multicast'),
        (conf(more=QUORUM + "loging {\n  debug: on\n}\n"), 'loging: there is no section "loging" here; did you mean "logging"?'),
        (conf(more=QUORUM + "logging: 5\n"), 'logging: expected a section with keys below it, got "5"'),
        (conf(nodes=NODES.replace("nodeid: 2", "nodeid: 0")), "nodelist.node.1.nodeid: 0 is not a valid node id"),
        (conf(more=""), "quorum.provider: every partition of a split cluster has quorum"),
    ],
)
def test_what_corosync_starts_with_is_a_warning(file: str, gist: str, tmp_path: Path) -> None:
    loaded = load(tmp_path, file)
    assert errors(loaded) == []
    assert any(gist in warning for warning in warnings(loaded)), warnings(loaded)


@pytest.mark.parametrize(
    ("file", "gist"),
    [
        (conf(more=QUORUM.replace("quorum {", "qourum {")), 'qourum: there is no section "qourum" here; did you mean "quorum"?'),
        (conf(more=QUORUM.replace("provider", "provder")), 'quorum.provder: unknown key: did you mean "provider"?'),
        (conf(more="provider: corosync_votequorum\n"), "provider: this key is outside its section; move it into quorum"),
        (conf(more=QUORUM.replace("corosync_", "")), 'quorum.provider: expected corosync_votequorum, got "votequorum"'),
        (conf(nodes=NODES + NODES), "nodelist: a second nodelist would replace the first one"),
        (conf(nodes=NODES.replace("node2", "node1")), 'nodelist.node.1.name: the node on line 6 also has the name "node1"'),
        (
            conf(nodes=NODES.replace("0.2", "0.1")),
            "nodelist.node.1.ring0_addr: the node on line 6 also has the address",
        ),
        (
            conf(more=QUORUM.replace("}", "two_node: 1\n}"), nodes=NODES[:-2] + "node {\nring0_addr: 10.84.0.3\n}\n}\n"),
            "quorum.two_node: two_node is for clusters of two nodes, and this one has 3",
        ),
    ],
)
def test_what_endangers_quorum_is_an_error_all_the_same(file: str, gist: str, tmp_path: Path) -> None:
    assert [gist in error for error in errors(load(tmp_path, file))] == [True]


def test_a_repeated_key_has_its_last_value(tmp_path: Path) -> None:
    loaded = load(tmp_path, conf("  token: 1000\n  token: 2000\n", QUORUM + "totem {\n  token: 3000\n}\n"))
    assert dict(loaded.keys)["totem.token"] == uint32(3000)


def test_bytes_that_are_no_text_reach_the_map_as_they_are(tmp_path: Path) -> None:
    loaded = load(tmp_path, conf("  cluster_name: caf\udce9\n"))
    assert dict(loaded.keys)["totem.cluster_name"] == text("caf\udce9")


@pytest.mark.parametrize("name", ["corosync.conf", "corosync"])
@pytest.mark.parametrize("head", ["", "# A comment\n"])
def test_cr_line_ends_are_named(tmp_path: Path, name: str, head: str) -> None:
    content = f"{head}totem {{\n  version: 2\n}}\n{NODES}{QUORUM}".replace("\n", "\r")
    (error,) = errors(load_text(tmp_path, content, name=name))
    assert "CR line ends" in error


def test_a_stray_cr_is_named_but_is_an_error_only_if_corosync_fails_on_it(tmp_path: Path) -> None:
    loaded = load_text(tmp_path, f"# one\rtwo\ntotem {{\r\n  version: 2\n}}\n{NODES}{QUORUM}", name="corosync.conf")
    assert (errors(loaded), sum("contains a CR" in each for each in warnings(loaded))) == ([], 1)
    loaded = load_text(tmp_path, f"totem {{\r\r\n  version: 2\n}}\n{NODES}{QUORUM}", name="corosync.conf")
    assert "CR" in errors(loaded)[0]
