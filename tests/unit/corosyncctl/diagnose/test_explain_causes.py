"""``explain`` gives the chain from the first sign to the fence, and raises no alarm on ordinary logs."""

import json
import re
import textwrap

import pytest

from corosyncctl.logs import files, formats, sieve
from corosyncd.log.catalog import CATALOG
from corosyncd.log.template import fill
from tests.support.journals import ALL, REST, Journals
from tests.unit.corosyncctl.explanations import ABORTED, EXPIRED, journal, summary

MARKER = f"-- Boot {'a' * 32} --"
BROKEN_OFF = "without a shutdown on fir at 2025-06-02 09:00:00"
NOTHING = "No departure or fence is recorded."


def quiet():
    return Journals().quiet()


def advice(output):
    return " ".join(re.findall(r"(?m)^Next: (.*)", output.out))


def incidents(explain, logs):
    return [each["summary"] for each in json.loads(explain(logs, ".", "--json").out)["incidents"]]


@pytest.fixture(params=["small", "large"])
def any_size(request, monkeypatch):
    """A large log is sifted, in blocks."""
    if request.param == "large":
        monkeypatch.setattr(sieve, "_SMALL", 0)
        monkeypatch.setattr(sieve, "_SAMPLE", 1)
        monkeypatch.setattr(files, "_CHUNK", 333)


RESET = quiet().boot(3)
RESETS = {
    "syslog": RESET.lines(3, stamp="%b %d %H:%M:%S"),
    "journal": quiet().say([3], "", MARKER).boot(3).lines(3),
    "json": [json.dumps(journal(line.strip())) + "\n" for line in RESET.lines(3)],
    "NULs": [*RESET.lines(3)[:-1], "\0" * 50, RESET.lines(3)[-1]],
    "central syslog": sorted([*RESET.lines(3), *quiet().idle(90).lines(1) * 20]),
    "boot begins before the kernel's line": quiet().wait(80).say([3], "lvm[3]", "1 volume").wait(-80).boot(3).lines(3),
    "logout": quiet()
    .say([3], "systemd[990]", "Reached target shutdown.target - Shutdown.")
    .say([3], "systemd[990]", "Reached target Exit the Session.")
    .boot(3)
    .lines(3),
}


@pytest.mark.parametrize("form", RESETS)
def test_boot_without_a_shutdown_is_an_incident(explain, any_size, form):
    output = explain({"log": "".join(RESETS[form])})
    assert BROKEN_OFF in summary(output)
    assert re.search("09:00:00 .* backup: nothing to do", output.out)


ORDINARY = {
    "logind": quiet().say([3], "systemd-logind[6]", "System is rebooting.").idle(300).boot(3),
    "systemd": quiet().say([3], "systemd[1]", "Stopped target multi-user.target - Multi-User System.").idle(90).boot(3),
    "last target": quiet().say([3], "systemd[1]", "Reached target Shutdown.").boot(3),
    "journald": quiet().say([3], "systemd-journald[2]", "Journal stopped").boot(3),
    "rsyslog": quiet().say([3], "rsyslogd", '[origin software="rsyslogd"] exiting on signal 15.').boot(3),
    "sysvinit": quiet().say([3], "init", "Switching to runlevel: 6").idle(10).boot(3),
    "one unit": quiet().say([3], "", MARKER).wait(80).idle(20),
}


@pytest.mark.parametrize("form", ORDINARY)
def test_clean_reboot_is_no_incident(explain, any_size, form):
    assert explain(ORDINARY[form].files([3])).out.startswith(NOTHING)


@pytest.mark.parametrize("word", ["kernel", "kernel|pacemaker|corosync", "Linux"])
def test_filter_that_hides_the_shutdown_shows_no_reset(explain, word):
    logs = quiet().say([3], "kernel", "eth0: renamed").say([3], "pacemakerd[3]", "hello").say([3], "apt[3]", "corosync is new")
    lines = logs.say([3], "systemd[1]", "Shutting down.").boot(3).lines(3)
    assert explain({"log": "".join(line for line in lines if re.search(word, line))}).out.startswith(NOTHING)


def test_missing_rotated_file_shows_no_reset(explain):
    assert explain({"log.2": "".join(RESET.lines(3)[:-1]), "log": RESET.lines(3)[-1]}).out.startswith(NOTHING)


def test_reset_of_another_host_does_not_displace_an_incident(explain):
    stranger = "".join(quiet().idle(900).boot(3).lines(3)).replace("fir", "printer")
    assert explain(quiet().split(REST, [3]).files() | {"printer": stranger}).out.startswith("fir left")


def test_hosts_that_fail_together_are_one_incident(explain):
    assert incidents(explain, quiet().boot(1).boot(2).boot(3).files()) == ["oak, elm and fir: host reset"]


@pytest.mark.parametrize("text", ["root : COMMAND=/bin/db -phunter2", "set passwd=hunter2", "GET https://me:hunter2@host/"])
def test_last_lines_omit_credentials(explain, text):
    output = explain(quiet().say([3], "app[1]", text).boot(3).files([3]), ".", "--json").out
    assert ("[omitted]" in output, "hunter2" in output) == (True, False)


@pytest.mark.parametrize("nodes", [[3], ALL])
@pytest.mark.parametrize("text", ["corosync: a.c:12: step: Assertion `count' failed.", "free(): invalid pointer"])
def test_crash_is_quoted(explain, nodes, text):
    logs = quiet().say([3], "corosync[703]", text).say([3], "systemd[1]", ABORTED).split(REST).files(nodes)
    assert text.removeprefix("corosync: ") in summary(explain(logs))
    assert incidents(explain, logs) == ["fir: daemon died"]


@pytest.mark.parametrize(
    "logs", [quiet().split(REST), quiet().split(REST).condemn().fence(), quiet().split(REST).boot(3), quiet().fence()]
)
def test_given_log_is_not_asked_for(explain, logs):
    status = 0 if "left" in logs.files()["oak.log"] else 1
    text = explain(logs.files(), status=status).out
    assert not re.search("(?i)system log|add the", text)
    assert "Read the last lines" not in text or "nothing to do" not in text


@pytest.mark.extensive
def test_lost_quorum_precedes_the_watchdog(explain):
    logs = quiet().stop().idle(600).stop_second().say([1], "pve-ha-lrm[9]", "status change active => lost_agent_lock")
    output = explain(logs.idle(50).say([1], "watchdog-mux[5]", EXPIRED).boot(1).files())
    loss = "oak lost quorum at 2025-06-02 09:10:00, when elm was shut down; fir had left before."
    assert output.out.splitlines()[1] == loss
    assert "fenced by its own watchdog-mux" in summary(output)
    assert "quorum --without" in advice(output)
    assert explain({}, "quorum", ".").out.startswith(loss)


def test_start_without_quorum_is_no_loss(explain):
    logs = quiet().stop().start(3).daemon([3], "This node is within the non-primary component", "QUORUM").join(3)
    assert explain(logs.files(), "quorum", ".").out.startswith("No loss of quorum")


@pytest.mark.parametrize(
    ("tag", "text", "is_sign"),
    [
        ("kernel", "e1000e eno1: Detected Hardware Unit Hang:", True),
        ("sbd[5]", "warning: inquisitor_child: Servant /dev/sdb is outdated (age: 11)", True),
        ("pve-ha-lrm[5]", "loop took too long (48 seconds)", True),
        ("kernel", "ata2: SATA link down (SStatus 0)", False),
        ("kernel", "veth104i0: Link is Down", False),
        ("corosync[703]", "[TOTEM ] Retransmit List: 1a", False),
        ("pacemaker-controld[4]", "error: Result of monitor operation for db on fir: Timed out", False),
    ],
)
def test_first_sign_of_a_silent_node(explain, tag, text, is_sign):
    told = summary(explain(quiet().say([3], tag, text).split(REST).boot(3).restart().files()))
    assert ("first sign" in told, text in told) == (is_sign, is_sign)


NO_SERVER = ("corosync-qdevice[8]", "Can't connect to qnetd host. (-5986): Network address not available (in use?)")
DOWN, UP = (("kernel", f"e1000e 0000:00:1f.6 eno1: NIC Link is {state}") for state in ("Down", "Up 1000 Mbps Full Duplex"))


@pytest.mark.parametrize(
    ("earlier", "later", "during", "is_sign"),
    [
        (NO_SERVER, NO_SERVER, None, False),
        (NO_SERVER, NO_SERVER, NO_SERVER, True),
        (DOWN, UP, None, False),
        (DOWN, ("kernel", UP[1].replace("eno1", "eno2")), None, True),
    ],
    ids=["the server is back", "it is still away", "the carrier is back", "another port's is"],
)
def test_trouble_that_has_ended_is_no_first_sign(explain, earlier, later, during, is_sign):
    logs = quiet().say([3], *earlier).wait(3).say([3], *later).wait(8)
    if during:
        logs.say([3], *during)
    assert ("first sign" in summary(explain(logs.split(REST, (3,)).files()))) == is_sign


def logged(name, /, **fields):
    template = CATALOG[name].template
    return fill(template, {"reason": "Operation not permitted", "resource": "load_15min", "device": "/dev/watchdog"} | fields)


AT_EVERY_START = [
    *map(logged, ("resource_without_recovery", "memory_lock_denied", "cgroup_move_failed", "engine_realtime_denied")),
    *map(logged, ("confinement_off", "watchdog_unusable", "watchdog_armed", "last_man_standing_disabled", "names_unresolved")),
    logged("confinement_incomplete", mechanism="landlock"),
    logged("realtime_denied", wanted="real-time priority"),
    logged("nice_failed", nice=-20),
    logged("watchdog_off", explicit=False),
    logged("socket_buffer_small", link=0, size=1, wanted=2),
    logged("node_unreachable", node=1, name="oak"),
    logged("resource_period_invalid", value="x", minimum=1, maximum=2),
    "/etc/corosync/corosync.conf:9:2: totem.crypto_cipher: the traffic is not encrypted",
    "/etc/corosync/corosync.yaml: logging.to_logfile: there is no logging.logfile, so nothing is written to a file",
    "auto_tie_breaker_node has no effect without auto_tie_breaker",
    # Corosync's
    "resource memory_used missing a recovery key.",
    "Watchdog not enabled by configuration",
    "No watchdog /dev/watchdog, try modprobe <a watchdog>",
    "Could not set SCHED_RR at priority 99: Operation not permitted (1)",
    "Could not increase RLIMIT_MEMLOCK, not locking memory: Operation not permitted (1)",
    "knet_handle_new failed, trying unprivileged: File name too long (36)",
    "interface section bindnetaddr is used together with nodelist. Nodelist one is going to be used.",
    "Please migrate config file to nodelist.",
]
COMPLAINT = "Could not grow the queue: Cannot allocate memory"


def told_of_death_after(explain, *texts):
    logs = quiet()
    for text in texts:
        logs.daemon([3], text, "MAIN")
    return summary(explain(logs.wait(2).say([3], "systemd[1]", ABORTED).split(REST).files()))


@pytest.mark.parametrize("text", AT_EVERY_START)
def test_routine_warning_is_no_sign_of_a_crash(explain, text):
    told = told_of_death_after(explain, text)
    assert ("crashed or was killed" in told, text in told) == (True, False)


NOTICES = [
    logged("name_resolved", name="oak", address="192.0.2.1", link=0, node=1),
    logged("link_mtu_low", link=0, node=1, name="oak", address="192.0.2.1", mtu=1400, interface_mtu=1500),
    logged("member_removed", address="192.0.2.1", udpu=True),
    logged("setting_needs_restart", key="totem.cluster_name"),
    logged("reload_signal", signal="SIGHUP"),
    logged("signal_ignored", signal="SIGUSR2"),
    logged("node_readmitted", node=2, requested_by=1),
    logged("local_node_readmitted", node=3),
    logged("key_changed"),
]


@pytest.mark.parametrize("text", NOTICES)
def test_notice_is_no_sign_of_a_crash_although_syslog_omits_its_level(explain, text):
    told = told_of_death_after(explain, text)
    assert ("crashed or was killed" in told, text[:40] in told) == (True, False)


def test_routine_warnings_do_not_hide_a_complaint(explain):
    assert COMPLAINT in told_of_death_after(explain, COMPLAINT, *AT_EVERY_START)


def test_complaint_of_the_previous_daemon_is_no_sign(explain):
    assert COMPLAINT not in told_of_death_after(explain, COMPLAINT, "Corosync Cluster Engine 3.1.7 starting up")


def test_usual_message_is_no_sign(explain):
    logs = quiet()
    for load in range(20):
        logs.idle(30).say([3], "pacemaker-controld[4]", f"notice: High CPU load detected: {load}")
    assert "first sign" not in explain(logs.split(REST).boot(3).files()).out


def test_stall_after_a_join_is_the_first_sign(explain):
    logs = quiet().stop().restart().daemon(ALL, "Completed service synchronization", "MAIN")
    for frame in range(11):
        logs.wait(5).daemon(REST, f"Retransmit List: {frame:x}")
    told = summary(explain(logs.say(REST, "watchdog-mux[5]", EXPIRED).boot(*REST).files()))
    assert 'just after fir joined, when corosync on elm logged "Retransmit List: 0"' in told


def test_only_failures_of_the_blamed_resource_are_signs(explain):
    logs = quiet()
    for result in ("monitor operation for web on fir: Error", "stop operation for db on fir: Timed out"):
        logs.wait(5).say([3], "pacemaker-controld[4]", f"error: Result of {result}")
    logs.condemn("db failed there").say([3], "pacemaker-controld[4]", "notice: Result of stop operation for ip on fir: OK")
    output = explain(logs.fence().split(REST).boot(3).files())
    assert "db on fir: Timed out" in summary(output)
    assert "fir: OK" not in output.out


@pytest.mark.parametrize(
    ("tag", "text", "means"),
    [
        ("sbd[5]", "warning: inquisitor_child: /dev/sdb requested a reset", "a message on its sbd device"),
        ("watchdog-mux[5]", "client (PID 1) did not stop watchdog - disable watchdog updates", "its own watchdog-mux"),
        ("pacemakerd[5]", "emerg: Panicking the system directly: Subdaemon requested panic", "its own pacemakerd"),
    ],
)
def test_wordings_of_a_reset(explain, tag, text, means):
    assert f"it was fenced by {means}" in summary(explain(quiet().say([3], tag, text).split(REST).files()))


@pytest.mark.parametrize(
    "text",
    [
        "Fencing/shutdown of node fir was not expected",
        "Received manual confirmation that fir has been fenced",
        "Waiting 1m20s for fir to self-fence (reboot)",
        "Unexpected result (error) was recorded for monitor of db on fir",
    ],
)
def test_wordings_that_are_quoted(explain, text):
    assert text in explain(quiet().split(REST).say([1], "pacemaker-fenced[4]", f"notice: {text}").files()).out


def test_unfencing_is_no_fence(explain):
    logs = quiet().stop().restart().say(ALL, "pacemaker-fenced[4]", "notice: Operation 'on' targeting fir by fir for a@oak: OK")
    assert incidents(explain, logs.files()) == ["fir: clean stop"]


@pytest.mark.parametrize(("hours", "is_fence"), [(2, True), (200, False)])
def test_recent_fence_is_preferred_to_a_later_drop_out(explain, hours, is_fence):
    logs = Journals().split(REST).condemn().fence().boot(3).restart().wait(hours * 3600).split([1, 3], [2]).wait(2).join(2)
    assert summary(explain(logs.files())).startswith("fir left" if is_fence else "elm left")


@pytest.mark.parametrize(
    ("pairs", "sides", "blamed", "is_certain"),
    [
        ([(1, 3), (2, 3)], ([1], [2], [3]), ["fir"], False),
        ([(1, 3), (2, 3)], ([1, 3], [2]), ["fir"], False),
        ([(1, 3), (2, 3)], ([1, 2], [3]), ["fir"], True),
        ([(1, 3), (2, 3), (1, 2)], ([1], [2], [3]), [], True),
        ([(1, 3), (2, 3), (1, 2)], ([1, 2], [3]), ["fir"], False),
        ([(1, 3)], ([1], [2], [3]), [], False),
    ],
)
def test_links_place_a_network_fault(explain, pairs, sides, blamed, is_certain):
    output = explain(Journals().links_down(*pairs).split(*sides).files())
    assert (re.findall(r"\b(?:oak|elm|fir)\b", advice(output)), "This is certain" in output.out) == (blamed, is_certain)


FENCED = quiet().condemn("the orders database failed there").fence().split(REST).lines(1)
REASON = 'it was fenced by Pacemaker at 09:00:02 ("the orders database failed there").'


@pytest.mark.parametrize("width", [60, 72, 76, 80, 100, 120])
def test_wrapped_lines_are_joined(explain, any_size, width):
    assert summary(explain({"mail": "".join(f"{textwrap.fill(line, width)}\n" for line in FENCED)})).endswith(REASON)


def test_context_lines_of_grep_are_read(explain):
    assert summary(explain({"paste": "".join(f"messages-12-{line}" for line in FENCED)})).endswith(REASON)


STATUS_LINES = (
    "[KNET  ] link: host: 1 link: 0 is down",
    "[KNET  ] host: host: 1 (passive) best link: 0 (pri: 1), and it has no active links any more",
    "[TOTEM ] A processor failed, forming new configuration: token timed out (3000ms), waiting 3600ms for consensus.",
    "[QUORUM] Sync members[1]: 2",
    "[QUORUM] Sync left[1]: 1",
    "[TOTEM ] A new membership (2.2d) was formed. Members left: 1",
    "[TOTEM ] Failed to receive the leave message. failed: 1",
    "[QUORUM] This node is within the non-primary component and will NOT provide any services.",
    "[MAIN  ] Completed service synchronization, ready to provide service.",
)


@pytest.mark.parametrize(("narrower", "answer"), [(0, "stopped responding"), (3, "which is missing or cut short")])
def test_a_pasted_status_shows_who_left_at_any_width_of_the_pager(explain, narrower, answer):
    lines = [f"Jun 02 09:00:00 fir corosync[812]:   {text}" for text in STATUS_LINES]
    width = len(lines[5]) - narrower
    output = summary(explain({"paste": "\n".join(line if len(line) <= width else f"{line[: width - 1]}>" for line in lines)}))
    assert output.startswith("node 1 left at")
    assert answer in output


@pytest.mark.parametrize("rest", [lambda _: "", lambda _: ">", lambda text: f"\n{text}"], ids=["cut", "pager", "terminal"])
def test_damaged_lines_are_reported_and_not_used(explain, rest):
    lines = (line[:115] + rest(line[115:]) if len(line) > 115 else line for line in map(str.rstrip, FENCED))
    output = explain({"paste": "\n".join(lines)})
    assert "cut short or broken" in output.err
    assert summary(output).count("the orders") == 0 == output.out.count("will be fenced")


def test_two_hosts_named_localhost_are_told_apart(explain):
    logs = quiet().split(REST, [3]).boot(3).restart()
    logs.hosts = dict.fromkeys(ALL, "localhost")
    assert incidents(explain, {"paste": "".join(logs.lines(1) + logs.lines(3))}) == ["node 3: lost contact, then host reset"]


def test_ring_just_after_an_exit(explain):
    logs = Journals().stop().wait(5).join(3)
    assert explain(logs.files([3])).out.startswith(NOTHING)


@pytest.mark.parametrize(
    "layout",
    [
        "Jun 02 09:00:00.123 oak pacemaker-schedulerd[40] (pe_fence_node@unpack.c:1) \twarning: {}\n",
        "Jun 02 09:00:00 oak pacemaker-based     [40] (pe_fence_node) \twarning: {}\n",
        "Jun 02 09:00:00 [40] oak    pengine:  warning: pe_fence_node:\t{}\n",
    ],
)
def test_pacemaker_and_audit_logs_are_sifted(explain, monkeypatch, layout):
    parsed, parse = [], formats.Parser.parse
    monkeypatch.setattr(formats.Parser, "parse", lambda self, line: parsed.append(line) or parse(self, line))
    log = layout.format("Node elm is online") * 1000 + layout.format("Node fir will be fenced: db failed there")
    output = explain({"pacemaker.log": log, "audit.log": "type=LOGIN msg=audit(1748854800.1:7): pid=1\n" * 1000}, status=1)
    assert "pacemaker.log:1001" in output.out
    assert len(parsed) < 100


@pytest.mark.parametrize("order", [(1, 3), (3, 1)])
def test_boot_of_another_localhost_is_not_the_survivors(explain, order):
    logs = quiet().split(REST).condemn().wait(20).fence().boot(3)
    logs.hosts = dict.fromkeys(ALL, "localhost")
    paste = "".join(line for node in order for line in logs.lines(node))
    assert incidents(explain, {"paste": paste}) == ["fir: fell silent, then fenced"]


def test_assertion_is_quoted_although_systemd_is_stamped_earlier(explain):
    logs = quiet().say([3], "corosync[703]", "corosync: a.c:1: step: Assertion `count' failed.")
    assert "Assertion" in summary(explain(logs.wait(-1).say([3], "systemd[1]", ABORTED).files([3])))


def test_error_exit_is_tied_to_its_departure(explain):
    logs = quiet().daemon([3], "Corosync Cluster Engine exiting with status 15 at main.c:1.", "MAIN")
    assert incidents(explain, logs.files([3])) == incidents(explain, logs.split(REST).files()) == ["fir: exited with error"]


def test_last_node_is_not_blamed_for_the_failure_of_the_others(explain):
    logs = quiet().split([1]).idle(50, [1]).say([1], "watchdog-mux[5]", EXPIRED).boot(*ALL).start(*ALL).join(*ALL)
    assert "Find out why elm and fir left" in advice(explain(logs.files(), "oak", "."))


@pytest.mark.parametrize(("text", "told"), [("Journal stopped", NOTHING), ("Data hash table is full", BROKEN_OFF)])
def test_very_last_line_of_a_large_log_counts(explain, text, told):
    logs = quiet().wait(-9005)
    logs.entries[3].clear()
    logs.idle(9000).wait(5).say([3], "systemd-journald[2]", text).say([3], "", MARKER).boot(3)
    assert told in summary(explain(logs.files([3])))


def test_watchdog_is_named_although_its_announcement_is_lost(explain):
    logs = quiet().stop().idle(20).stop_second().idle(10).say([1], "sbd[5]", "warning: Latency: No liveness for 14s")
    assert "Warnings of sbd follow, so its watchdog probably reset the host" in summary(explain(logs.boot(1).files()))


CLEAN = {
    "clock behind": quiet().idle(200).say([3], "syslogd", "exiting on signal 15").wait(-180),
    "boot within seconds": quiet().say([3], "syslogd", "exiting on signal 15").wait(-77),
    "slow sysvinit": quiet().say([3], "init", "Switching to runlevel: 6").idle(60),
    "grep -i kernel": quiet().say([3], "systemd[1]", "Stopped systemd-modules-load.service - Load Kernel Modules."),
}


@pytest.mark.parametrize("logs", [each.boot(3) for each in CLEAN.values()], ids=list(CLEAN))
def test_logged_shutdown_is_not_overlooked(explain, any_size, logs):
    assert explain(logs.files([3])).out.startswith(NOTHING)


@pytest.mark.parametrize(
    "text",
    ["Started /sbin/fence_ipmilan -p hunter2", "curl --user a:hunter2", "(root) CMDEND (db hunter2)", "DB_PASS=hunter2"],
)
def test_last_lines_omit_arguments(explain, text):
    assert "hunter2" not in explain(quiet().say([3], "app[1]", text).boot(3).files([3])).out


def test_stop_after_a_fence_is_told_as_its_sequel(explain):
    told = summary(explain(quiet().condemn("node is unclean").fence().wait(3).stop().files()))
    assert 'it was fenced by Pacemaker at 09:00:02 ("node is unclean"), and its daemon was then shut down' in told


@pytest.mark.parametrize("form", [[], ["--json"]])
@pytest.mark.parametrize("reason", ["no login with password=hunter2", "mysql -phunter2 (exit 1)", "https://me:hunter2@db/"])
def test_exit_reason_is_cut_at_a_credential(explain, reason, form):
    logs = Journals().idle(60)
    logs.say(
        [1], "pacemaker-schedulerd[4]", f"warning: Unexpected result (error: {reason}) was recorded for stop of secrets on fir"
    )
    logs.say([3], "pacemaker-controld[6]", f"notice: Result of stop operation for secrets on fir: error ({reason})")
    output = explain(logs.condemn("secrets failed there").fence(f"OK ({reason})").split(REST).files(), ".", *form).out
    assert ("hunter2" in output, "secrets on fir" in output, "secrets failed there" in output) == (False, True, True)


def test_resource_name_that_begins_with_password_is_kept(explain):
    logs = Journals().idle(60).condemn("password-db failed there").fence("OK").split(REST)
    assert "password-db failed there" in explain(logs.files()).out


def test_answer_is_alone_on_the_first_line(explain):
    logs = Journals().idle(60).say([3], "systemd[1]", ABORTED).split(REST)
    answer, chain, *_ = explain(logs.files()).out.splitlines()
    assert answer == "fir left at 2025-06-02 09:01:08: its daemon crashed or was killed."
    assert chain.startswith("The first sign")


@pytest.mark.parametrize(("reason", "is_host"), [("its port is closed", False), ("no reply", True)])
def test_host_that_refuses_packets_is_not_blamed(explain, reason, is_host):
    logs = Journals().daemon([1], f"link: host: 3 link: 0 is down (fir, 192.0.2.3): {reason}; the node is unreachable", "KNET")
    output = explain(logs.split(REST).files([1]))
    assert ("management controller" in advice(output), "its daemon" in summary(output)) == (is_host, not is_host)


def test_host_that_is_back_within_seconds_is_not_blamed(explain):
    assert "too short for a reboot" in advice(explain(Journals().split(REST).join(3).files([1])))


@pytest.mark.parametrize("nodes", [(1, 2, 3), (2, 3), (1, 3)])
@pytest.mark.parametrize(("pairs", "is_pair"), [([(2, 3)], True), ([(2, 3), (1, 3)], False)])
def test_one_broken_path_names_both_ends(explain, nodes, pairs, is_pair):
    output = explain(Journals().links_down(*pairs).split(REST, [3]).files(nodes))
    assert ("cannot reach each other" in summary(output)) == is_pair


@pytest.mark.parametrize(("alone", "told"), [(1200, "no quorum until"), (None, "no quorum after that"), (5, "No loss")])
def test_start_without_quorum(explain, alone, told):
    logs = Journals().quiet().start(1)
    if alone:
        logs.wait(alone).join(1)
    assert told in summary(explain(logs.files([1]), "quorum", "."))
