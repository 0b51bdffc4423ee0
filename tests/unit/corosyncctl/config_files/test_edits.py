"""Edits of a configuration keep its layout and comments, and can be repeated."""

import re

import pytest

from corosyncctl.cluster.timers import FAST
from corosyncctl.commands.new_cluster import NewNode, configuration
from corosyncctl.config_files import edits, layout
from corosyncctl.config_files.editor import editor
from corosyncctl.tool import Failed
from corosyncd.config import yaml_file
from tests.unit.corosyncctl.layouts import BLOCK, CONF, FILES, layouts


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
    one, two = (
        configuration([NewNode("a", addresses)], "c", timers=FAST) for addresses in (("10.0.0.1",), ("10.0.0.1", "10.1.0.1"))
    )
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


@pytest.mark.parametrize(("device", "votes"), [("", 0), ("\n  device: {model: net, votes: 1}", 1)])
def test_a_new_node_takes_a_vote_that_was_already_expected(device, votes):
    file = editor("a.yaml", BLOCK.replace("two_node: 1", f"expected_votes: {4 + votes}{device}"))
    for node, expected in ((3, 4), (4, 4), (5, 5)):
        edits.add_node(file, f"n{node}", node, {0: f"10.0.0.{node}"})
        assert file.get(edits.QUORUM, "expected_votes") == str(expected + votes)


def test_a_copy_has_the_format_and_the_identity_of_its_node():
    text = edits.copy_for("b", "a.yaml", BLOCK + "system: {local_node: a}\n", "b.conf")
    assert edits.shared_settings("b.conf", text) == edits.shared_settings("a.yaml", BLOCK)
    assert "local_node: b" in text


@pytest.mark.parametrize(("name", "text"), [("a.conf", "nodelist {\n"), ("a.yaml", "a: [")])
def test_a_broken_file_is_not_edited(name, text):
    with pytest.raises(Failed, match=name):
        edits.add_node(editor(name, text), "c", 3, {0: "10.0.0.3"})


def commented(name):
    """The file with a numbered comment wherever its format allows one."""
    numbers = iter(range(1000))
    text = FILES[name].replace("\r\n", "\n").replace("\r", "\n")
    if name.endswith(".conf"):
        return re.sub("\n", lambda _: f"\n  # note{next(numbers)}: {{\n", text)
    text = text.replace(">-\n    ", "").replace(", ", ",\n      ")
    return re.sub("\n", lambda _: f"  # note{next(numbers)}, - }}\n# note{next(numbers)}\n", text)


@pytest.mark.extensive
@layouts
@pytest.mark.parametrize("leaver", "ab")
def test_no_edit_loses_a_comment(name, leaver):
    file = editor(name, commented(name))
    edits.add_node(file, "c", 3, {0: "10.0.0.3"})
    edits.add_link(file, 1, {"a": "10.1.0.1", "b": "10.1.0.2", "c": "10.1.0.3"})
    edits.add_link(file, 2, {"a": "10.2.0.1", "b": "10.2.0.2", "c": "10.2.0.3"})
    edits.remove_link(file, 0)
    edits.remove_link(file, 1)
    for node in (leaver, "c"):
        edits.remove_node(file, node)
    assert [sorted(node) for node in file.sections(edits.NODES)] == [["name", "nodeid", "ring2_addr"]]
    assert re.findall(r"# note\d+", file.text) == re.findall(r"# note\d+", commented(name))


@layouts
def test_nested_sections_are_added_and_removed(name):
    file = editor(name, FILES[name])
    file.append(edits.DEVICE, {"model": "net"})
    file.append((*edits.DEVICE, "net"), {"host": "fd00::9"})
    assert changes(file) == {"quorum.device.model": "net", "quorum.device.net.host": "fd00::9"}
    file.remove(edits.DEVICE, 0)
    assert file.text == FILES[name]


@pytest.mark.parametrize("empty", ["", " {}", " []"])
def test_an_empty_section_is_filled(empty):
    file = editor("block.yaml", f"{BLOCK}  device:{empty}\n")
    file.put(edits.DEVICE, "model", None)
    if file.sections(edits.DEVICE):
        file.put(edits.DEVICE, "model", "net")
    else:
        file.append(edits.DEVICE, {"model": "net"})
    assert changes(file) == {"quorum.device.model": "net"}


@pytest.mark.parametrize("off", ["false", "False", "00", "+0", '"0"', "no", "off"])
def test_two_node_stays_off_however_that_is_spelled(off):
    text = BLOCK.replace("two_node: 1", f"two_node: {off}")
    file = editor("a.yaml", text)
    edits.add_node(file, "c", 3, {0: "10.0.0.3"})
    edits.remove_node(file, "c", two_node=True)
    assert file.text == text


def test_two_node_is_turned_on_only_with_consent():
    file = editor("a.yaml", BLOCK)
    edits.add_node(file, "c", 3, {0: "10.0.0.3"})
    edits.remove_node(file, "c", two_node=False)
    assert file.get(edits.QUORUM, "two_node") is None


def test_numbers_are_compared_as_the_daemon_reads_them():
    file = editor("a.conf", CONF.replace("linknumber: 1", "linknumber: 01").replace("version: 2", "config_version: +7"))
    edits.remove_link(file, 1)
    assert (file.sections(edits.INTERFACES), edits.version_of(file.name, file.text)) == ([], 7)


def test_a_repeated_key_is_deleted_everywhere():
    file = editor("a.conf", CONF + "quorum {\n two_node: 0\n two_node: 1\n}\n")
    edits.add_node(file, "c", 3, {0: "10.0.0.3"})
    assert "two_node" not in file.text


def test_an_edit_that_changes_another_key_is_refused(monkeypatch):
    monkeypatch.setattr(layout.YamlLayout, "add_value", lambda *_: (len(BLOCK), len(BLOCK), "  token: 5000\n"))
    file = editor("a.yaml", BLOCK)
    with pytest.raises(Failed, match=r"cannot change totem\.token"):
        file.put(edits.TOTEM, "token", "5000")
    assert file.text == BLOCK


def test_a_value_that_the_format_cannot_hold_is_refused():
    with pytest.raises(Failed, match=r"cannot change totem\.cluster_name"):
        editor("a.conf", CONF).put(edits.TOTEM, "cluster_name", "a\ntoken: 1")


def test_a_file_with_a_byte_order_mark_is_edited():
    text = "\ufeff# \u00e9\u20ac\n" + BLOCK
    file = editor("a.yaml", text)
    edits.add_node(file, "c", 3, {0: "10.0.0.3"})
    edits.remove_node(file, "c", two_node=True)
    assert file.text == text


def test_the_number_of_parses_does_not_grow_with_the_nodes(monkeypatch):
    parses, parse = [], yaml_file.parse
    monkeypatch.setattr(yaml_file, "parse", lambda *arguments: parses.append(1) or parse(*arguments))
    file = editor("many.yaml", "nodelist:\n  node:\n" + "".join(f"  - name: n{node}\n" for node in range(40)))
    edits.add_link(file, 1, {f"n{node}": f"10.1.0.{node}" for node in range(40)})
    edits.remove_link(file, 1)
    assert len(parses) == 2
