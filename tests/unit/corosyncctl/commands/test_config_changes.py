"""``config set``, and what it and ``config sync`` refuse: stale files, and settings that need all nodes stopped."""

import pytest

from corosyncctl.__main__ import main
from corosyncctl.cluster.restart_scope import needing_all_stopped
from corosyncctl.commands.set_setting import assign, parse
from corosyncctl.config_files.editor import editor
from corosyncctl.config_files.edits import copy_for, settings_of
from corosyncd.config import schema
from corosyncd.config.setting import OnReload
from tests.unit.corosyncctl.scripted_cluster import FILE, PATH

CHANGED = FILE.replace("token: 3650", "token: 9000")


@pytest.mark.parametrize("name", [PATH, "/etc/corosync/corosync.conf"])
@pytest.mark.parametrize(
    "setting",
    [
        "totem.token=5000",
        "totem.join=60",
        "totem.interface.1.knet_link_priority=9",
        "nodelist.node.n2.quorum_votes=2",
        "logging.debug=on",
        "logging.logger_subsys.QUORUM.debug=on",
        "system.sched_rr=no",
        "resources.watchdog_timeout=10",
        "totem.cluster_uuid=a: b #c",
    ],
)
def test_assignment_changes_one_setting_and_can_be_undone(name, setting):
    file = editor(name, copy_for("n1", PATH, FILE, name))
    before, (key, value) = settings_of(name, file.text), setting.split("=")
    for _ in range(2):
        assign(file, parse(setting))
    after = settings_of(name, file.text)
    assert {item for item in after.items() - before.items() if not item[0].endswith((".subsys", ".linknumber"))} == {(key, value)}
    assign(file, parse(f"{key}="))
    assert key not in settings_of(name, file.text)


@pytest.mark.extensive
def test_config_set_edits_each_nodes_own_file(cluster, capsys):
    cluster.files[3] += "# Mine.\n"
    cluster.checked = {node: {"needs_restart": ["totem.netmtu"]} for node in (1, 2, 3)}
    assert main(["config", "set", "totem.token=9000", "totem.netmtu=1400"]) == 0
    assert cluster.files[3] == cluster.files[1] + "# Mine.\n"
    assert settings_of(PATH, cluster.in_force).items() >= {("totem.token", "9000"), ("totem.config_version", "8")}
    assert "To apply totem.netmtu, run corosyncctl restart --all." in capsys.readouterr().out


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ("totem.token", "expected KEY=VALUE"),
        ("totem.tokn=1", "the closest is totem.token."),
        ("totem.key=secret", "use a key file"),
        ("totem.cluster_name=a\nb", "without control characters"),
        ("totem.interface.mcastport=1", "expected totem.interface.LINKNUMBER.mcastport"),
        ("totem.interface.5.mcastport=1", "unknown link 5; the links are 0 and 1"),
        ("nodelist.node.n9.quorum_votes=1", "unknown node n9"),
        ("nodelist.node.n2.ring0_addr=192.0.2.9", "corosyncctl node set"),
        ("nodelist.node.n2.quorum_votes=5", "in smaller steps"),
        ("quorum.device.net.algorithm=lms", "device add"),
        ("quorum.device.net.tie_breaker=2", "there is no section quorum.device"),
        ("quorum.device.net.tie_breaker=lowst", "expected lowest, highest or a node id"),
        ("quorum.device.net.tiebreaker=1", "unknown setting"),
        ("uidgid.uid=0", "cannot address one entry"),
    ],
)
def test_config_set_refuses(cluster, capsys, setting, reason):
    assert main(["config", "set", setting]) == 1
    assert (reason in capsys.readouterr().err, cluster.changes()) == (True, [])


@pytest.mark.parametrize("line", ["config set totem.interface.0.mcastport=6000", "config sync", "link remove 1"])
def test_a_port_changes_only_while_all_nodes_are_stopped(cluster, capsys, line):
    cluster.checked = {3: {"needs_restart": ["totem.interface.0.mcastport"]}}
    assert main(line.split()) == 1
    assert ("only while all nodes are stopped: n3 is running" in capsys.readouterr().err, cluster.changes()) == (True, [])


def test_every_ring_setting_that_needs_a_restart_has_a_scope():
    sections = {"totem": "totem", "totem.interface": "totem.interface.0", "quorum": "quorum"}
    keys = [
        f"{prefix}.{name}"
        for section, prefix in sections.items()
        for name, setting in schema.SECTIONS[section].settings().items()
        if setting.on_reload is OnReload.RESTART
    ]
    rolling = {key.rpartition(".")[2] for key in keys if not needing_all_stopped([key], {})}
    assert rolling == {
        *("cluster_name", "ip_version", "netmtu", "ttl", "wait_for_all", "last_man_standing", "last_man_standing_window"),
        *("auto_tie_breaker", "auto_tie_breaker_node", "allow_downscale", "expected_votes_tracking"),
    }
    for settings in ({"totem.transport": "udp"}, {"quorum.device.model": "net"}):
        assert needing_all_stopped(["totem.cluster_name"], settings)


@pytest.mark.extensive
@pytest.mark.parametrize(
    "state",
    [
        {"members": {2, 3}},
        {"members": {2, 3}, "files": {1: FILE.replace("totem:", "totem:\n  join: 60"), 2: CHANGED, 3: CHANGED}},
        {},
        {"cut_off": {1}},
        {"members": set(), "previous": {2: FILE, 3: FILE}},
    ],
    ids=["stopped", "stopped and edited", "a member again", "cut off", "all stopped"],
)
def test_a_stale_node_cannot_revert_the_others(cluster, capsys, state):
    vars(cluster).update({"files": {1: FILE, 2: CHANGED, 3: CHANGED}} | state)
    assert main(["config", "sync"]) == 1
    assert "totem.token on n2. Run corosyncctl config sync on n2" in capsys.readouterr().err
    assert cluster.changes() == []
    assert main(["config", "sync", "--force"]) == 0


@pytest.mark.parametrize(
    "state",
    [
        {"files": {1: CHANGED, 2: CHANGED, 3: FILE}},
        {"files": {1: CHANGED, 2: CHANGED, 3: FILE}, "members": {1, 2}},
        {"files": {1: CHANGED, 2: FILE, 3: FILE}, "members": set()},
    ],
    ids=["a member", "stopped", "all stopped"],
)
def test_a_current_node_updates_a_stale_one(cluster, state):
    vars(cluster).update(state)
    assert main(["config", "sync"]) == 0
    assert cluster.files[3] == CHANGED


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("timeout", "token", "warned"), [("timeout: 10700,", 3000, False), ("timeout: 10700,", 10000, True), ("", 10000, False)]
)
def test_a_token_that_outgrows_an_explicit_device_timeout_is_reported(cluster, capsys, timeout, token, warned):
    device = f"quorum:\n  device: {{model: net, votes: 1, {timeout} net: {{host: q}}}}"
    cluster.in_force = FILE.replace("quorum:", device)
    cluster.files = dict.fromkeys(cluster.files, cluster.in_force)
    assert main(["config", "set", f"totem.token={token}", "--dry-run"]) == 0
    assert ("a cut-off node can keep quorum" in capsys.readouterr().out) is warned


def under_sbd(cluster, fence=0, **sbd):
    properties = {"stonith-watchdog-timeout": str(fence)}
    cluster.extra = {"dependents": {"sbd": sbd, "stored_properties": properties}}


@pytest.mark.extensive
@pytest.mark.parametrize("command", ["set", "sync"])
@pytest.mark.parametrize(
    ("sbd", "token", "refusal"),
    [
        ({"timeout": 15}, 9000, "can reset a host during a pause"),
        ({"timeout": 15, "diskless": False, "msgwait": 20}, 9000, "can reset a host during a pause"),
        ({"timeout": 15, "fence": 40}, 5000, "assumes a reset after 40 s"),
        ({"timeout": 5, "fence": 30}, 5000, "assumes a reset after 30 s"),  # Another rule is already broken.
        ({"timeout": 70, "outdated": True}, 30000, "edited after sbd started"),
        ({"timeout": 70, "outdated": True}, 3700, ""),
        ({"timeout": 70}, 30000, ""),
        ({"timeout": 15, "fence": 45}, 5000, ""),
        ({"timeout": 5}, 9000, ""),
        ({"timeout": 5, "fence": 10}, 3000, ""),
        # The first broken rule is mended, which uncovers a second.
        ({"timeout": 10, "diskless": False, "msgwait": 15}, 1800, ""),
        ({"timeout": 45, "fence": 65}, 1800, ""),
    ],
)
def test_only_a_newly_broken_sbd_rule_is_refused(cluster, capsys, command, sbd, token, refusal):
    under_sbd(cluster, **sbd)
    if command == "sync":
        cluster.files[1] = FILE.replace("token: 3650", f"token: {token}")
    assert main(["config", command, f"totem.token={token}" if command == "set" else "--force"]) == bool(refusal)
    assert refusal in capsys.readouterr().err
    assert (f"token: {token}" in cluster.in_force, bool(cluster.changes())) == (not refusal, not refusal)


@pytest.mark.extensive
def test_a_node_may_catch_up_with_timers_that_break_an_sbd_rule(cluster):
    under_sbd(cluster, timeout=15)
    cluster.members, cluster.in_force, cluster.files = {1, 2}, CHANGED, {1: CHANGED, 2: CHANGED, 3: FILE}
    assert main(["config", "sync"]) == 0
    assert cluster.files[3] == CHANGED
