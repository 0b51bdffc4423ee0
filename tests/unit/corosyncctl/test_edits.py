"""Edits of a configuration keep its layout and comments, and can be repeated."""

import pytest

from corosyncctl.change import edits
from corosyncctl.change.editor import editor
from corosyncctl.commands.new_cluster import NewNode, configuration
from corosyncctl.tool import Failed

CONF = """\
# The cluster.
totem {
\tversion: 2
\tinterface {
\t\tlinknumber: 1
\t}
}
nodelist {
\t# Rack 1.
\tnode {
\t\tring0_addr: 10.0.0.1
\t\tname: a
\t\tnodeid: 1
\t}

\tnode {
\t\tring0_addr: 10.0.0.2
\t\tname: b
\t\tnodeid: 2
\t}
}
quorum {
\tprovider: corosync_votequorum
\ttwo_node: 1
}
"""
BLOCK = """\
totem:
  version: 2  # Always.
  interface:
  - linknumber: 1
nodelist:
  node:
  # Rack 1.
  - ring0_addr: 10.0.0.1  # eth0
    name: a
    nodeid: 1
  - ring0_addr: 10.0.0.2
    name: "b"
    nodeid: 2

# Votes.
quorum:
  provider: corosync_votequorum
  two_node: 1
"""
INLINE = """\
totem: {version: 2, interface: [{linknumber: 1}]}  # Always.
nodelist:
  node:
    - {ring0_addr: 10.0.0.1, name: a, nodeid: 1}  # Rack 1.
    - {ring0_addr: 10.0.0.2, name: b, nodeid: 2}
quorum: {provider: corosync_votequorum, two_node: 1}
"""
FLOW = """\
totem: {interface: {linknumber: 1}, version: 2}
nodelist: {node: [{ring0_addr: 10.0.0.1, name: a, nodeid: 1},
                  {ring0_addr: 10.0.0.2, name: b, nodeid: 2}]}  # Rack 1.
quorum: {provider: corosync_votequorum, two_node: 1}
"""
FILES = {"a.conf": CONF, "crlf.conf": CONF.replace("\n", "\r\n"), "block.yaml": BLOCK, "inline.yaml": INLINE, "flow.yaml": FLOW}
layouts = pytest.mark.parametrize("name", FILES)


def changes(file):
    before, after = edits.settings_of(file.name, FILES[file.name]), edits.settings_of(file.name, file.text)
    return {key.removeprefix("nodelist.node."): after.get(key) for key in before | after if before.get(key) != after.get(key)}


@layouts
def test_adding_and_removing_a_node_restores_the_file(name):
    file = editor(name, FILES[name])
    for _ in range(2):
        edits.add_node(file, "c", 3, {0: "fd00::3"})
        assert changes(file) == {"c.name": "c", "c.nodeid": "3", "c.ring0_addr": "fd00::3", "quorum.two_node": None}
    for _ in range(2):
        edits.remove_node(file, "c")
        assert file.text == FILES[name]


@layouts
def test_removing_the_first_node_keeps_the_other(name):
    file = editor(name, FILES[name])
    edits.remove_node(file, "a")
    assert changes(file) == dict.fromkeys(["a.name", "a.nodeid", "a.ring0_addr", "quorum.two_node"])


@layouts
def test_a_link_is_added_and_removed_with_its_settings(name):
    file = editor(name, FILES[name])
    edits.add_link(file, 1, {"a": "10.1.0.1", "b": "10.1.0.2"})
    assert changes(file) == {"a.ring1_addr": "10.1.0.1", "b.ring1_addr": "10.1.0.2"}
    moved = editor(name, file.text)
    edits.remove_link(moved, 0)
    assert changes(moved) == changes(file) | {"a.ring0_addr": None, "b.ring0_addr": None}
    edits.remove_link(file, 1)
    assert ("interface" in file.text, "ring1" in file.text, "# Rack 1." in file.text) == (False, False, True)
    assert file.get(edits.TOTEM, "version") == "2"


@pytest.mark.parametrize("name", ["a.yaml", "a.conf"])
def test_a_link_added_to_a_generated_file_gets_the_generated_timers(name):
    one, two = (configuration([NewNode("a", addresses)], "c") for addresses in (("10.0.0.1",), ("10.0.0.1", "10.1.0.1")))
    file = editor(name, edits.copy_for("a", "a.yaml", one, name))
    for _ in range(2):
        edits.add_link(file, 1, {"a": "10.1.0.1"})
    assert edits.settings_of(name, file.text) == edits.settings_of("a.yaml", two)
    assert [section["knet_ping_interval"] for section in file.sections(edits.INTERFACES)] == ["200", "200"]


def test_a_new_node_is_written_like_the_last():
    file = editor("a.conf", CONF)
    edits.add_node(file, "c", 3, {0: "10.0.0.3"})
    assert "\t}\n\n\tnode {\n\t\tname: c\n\t\tnodeid: 3\n\t\tring0_addr: 10.0.0.3\n\t}\n}\n" in file.text


@pytest.mark.parametrize("setting", ["device: {model: net}", "auto_tie_breaker: 1", "two_node: 0"])
def test_two_node_is_not_set_against_another_arrangement(setting):
    file = editor("a.yaml", BLOCK.replace("two_node: 1", f"{setting}\n  expected_votes: 2"))
    edits.add_node(file, "c", 3, {0: "10.0.0.3"})
    assert file.get(edits.QUORUM, "expected_votes") == "3"
    edits.remove_node(file, "c")
    assert file.get(edits.QUORUM, "two_node") != "1"


def test_a_copy_has_the_format_and_the_identity_of_its_node():
    text = edits.copy_for("b", "a.yaml", BLOCK + "system: {local_node: a}\n", "b.conf")
    assert edits.shared_settings("b.conf", text) == edits.shared_settings("a.yaml", BLOCK)
    assert "local_node: b" in text


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.conf", "totem {\n  key: hunter2-hunter2\n}\n"),
        ("a.conf", "totem {\n  #key: hunter2-hunter2\n"),
        ("a.yaml", "totem: {version: 2, key: hunter2-hunter2}\n"),
        ("a.yaml", "totem:\n  key: >\n    hunter2\n    hunter2\n broken: ["),
    ],
)
def test_an_inline_key_is_redacted(name, text):
    assert "hunter2" not in edits.redacted(name, text)


@pytest.mark.parametrize(("name", "text"), [("a.conf", "nodelist {\n"), ("a.yaml", "a: [")])
def test_a_broken_file_is_not_edited(name, text):
    with pytest.raises(Failed, match=name):
        edits.add_node(editor(name, text), "c", 3, {0: "10.0.0.3"})
