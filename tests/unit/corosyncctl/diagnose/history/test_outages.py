"""Whole logs tell what happened. Cutting them may cost certainty, but never leads to another story."""

import re
from datetime import timedelta
from random import Random

import pytest

from corosyncctl.diagnose.analysis.narrative import headline, of_past
from corosyncctl.diagnose.analysis.past import past
from corosyncctl.diagnose.history.explanation import Cause, Confidence
from corosyncctl.diagnose.log_files import LogFiles
from tests.support.checkout import ROOT
from tests.support.journals import ALL, LOST, REST, Journals
from tests.support.series import series

DIED = "corosync.service: Main process exited, code=killed, status=9/KILL"
EXPIRED = "client watchdog expired - disable watchdog updates"


def cut_off():
    return Journals().split(REST, [3])


def silent():
    return Journals().split(REST)


def quiet():
    return Journals().quiet()


STORIES = {
    "restart": (Journals().stop().restart(), "fir: clean stop"),
    "reboot": (Journals().stop().boot(3).restart(), "fir: clean stop"),
    "stop under Pacemaker": (Journals().stop().condemn().fence().boot(3).restart(), "fir: clean stop, then fenced"),
    "power": (silent().boot(3).restart(), "fir: host reset"),
    "power, not started at boot": (silent().boot(3), "fir: host reset"),
    "power, fenced": (silent().condemn().fence().boot(3).restart(), "fir: fell silent, then fenced"),
    "old marker": (silent().say([3], "", "-- Reboot --").restart(), "fir: host reset"),
    "marker": (silent().say([3], "", f"-- Boot {'a' * 32} --").restart(), "fir: host reset"),
    "no evidence": (silent().restart(), "fir: ended without a record"),
    "still off": (silent().condemn().fence("No route to host"), "fir: fell silent, then fencing failed"),
    "crash": (Journals().say([3], "systemd[1]", DIED).split(REST).condemn().fence().boot(3), "fir: daemon died, then fenced"),
    "pause": (silent().resume(), "fir: paused"),
    "network": (cut_off().wait(30).join(3), "fir: lost contact"),
    "network, restart": (cut_off().wait(30).stop(alone=True).restart(), "fir: lost contact, then clean stop"),
    "watchdog": (cut_off().wait(50).say([3], "watchdog-mux[5]", EXPIRED).boot(3).restart(), "fir: lost contact, then fenced"),
    "hung": (silent().wait(50).say([3], "watchdog-mux[5]", EXPIRED).boot(3), "fir: fell silent, then fenced"),
    "member fenced": (Journals().condemn("db failed there").fence().split(REST).boot(3).restart(), "fir: fenced"),
    "sbd": (Journals().say([3], "sbd[5]", "emerg: do_exit: Rebooting system: reboot").split(REST).boot(3), "fir: fenced"),
    "late fence": (cut_off().condemn().wait(4).join(3).wait(9).fence().split(REST).boot(3), "fir: lost contact | fir: fenced"),
    "fence, restart": (
        cut_off().condemn().fence().boot(3).restart().wait(40).stop().restart(),
        "fir: lost contact, then fenced | fir: clean stop",
    ),
    "restart, power": (Journals().stop().restart().wait(30).split(REST).boot(3).restart(), "fir: clean stop | fir: host reset"),
    "switch": (
        Journals().split([1], [2], [3]).boot(*ALL).start(*ALL).join(*ALL),
        "oak, elm and fir: lost contact, then host reset",
    ),
    "blackout": (Journals().boot(*ALL).start(*ALL).join(*ALL), "oak, elm and fir: host reset"),
    "quiet, power": (quiet().split(REST).boot(3).restart(), "fir: host reset"),
    "quiet, reboot": (quiet().stop().boot(3).restart(), "fir: clean stop"),
    "quiet, crash": (quiet().say([3], "systemd[1]", DIED).split(REST).restart(), "fir: daemon died"),
    "quiet, hung": (quiet().split(REST).idle(50).boot(3).restart(), "fir: fell silent, then host reset"),
    "stop under a watchdog": (quiet().stop().idle(60).boot(3).restart(), "fir: clean stop, then host reset"),
    "lost quorum": (
        quiet().stop().idle(30).stop_second().idle(50).say([1], "watchdog-mux[5]", EXPIRED).boot(1),
        "fir: clean stop | elm: clean stop | oak: fenced",
    ),
    "network card": (
        quiet().say([3], "kernel", "eno1: Detected Hardware Unit Hang").split(REST, [3]).condemn().fence().boot(3).restart(),
        "fir: lost contact, then fenced",
    ),
}
LOGS = {name: {host: logs.lines(node) for node, host in logs.hosts.items()} for name, (logs, _) in STORIES.items()}
TRUTHS = {name: truth for name, (_, truth) in STORIES.items()}
# Journals of real fences in guest kernels, without most other programs' lines. The resets destroyed the victims' last lines.
for folder in sorted((ROOT / "tests/data/fences").iterdir()):
    LOGS[folder.name] = {path.name: path.read_text().splitlines(True) for path in sorted(folder.iterdir())}
TRUTHS |= {
    "corosync-two-power-crash": "node2: fell silent | node2: fenced",
    "corosyncd-two-power-partition": "node2: fell silent, then fenced",
    "corosyncd-three-sbd-partition": "node1: lost contact, then fenced",
    "corosync-three-sbd-partition": "node1: fell silent, then fenced",
}


def read(folder, logs):
    files = LogFiles({})
    for host, lines in logs.items():
        (folder / host).write_text("".join(lines))
        files.add(str(folder / host))
    return files.observed()


def told(case):
    return " | ".join(headline(case, each) for each in past(case).outages)


def departures(case, node=None):
    found = past(case, node)
    assert of_past(case, "", found)
    return [each for outage in found.outages for each in outage.departures]


@pytest.mark.extensive
@pytest.mark.parametrize("story", LOGS)
def test_whole_logs(tmp_path, story):
    assert told(read(tmp_path, LOGS[story])) == TRUTHS[story]


@pytest.mark.parametrize(
    ("story", "host", "words"),
    [
        ("watchdog", "fir", ["fir lost contact with node 1 and node 2", "was fenced by its own watchdog-mux"]),
        ("power, fenced", "elm", ["fir left", "it stopped responding", "fenced by Pacemaker", "add the system log of fir"]),
        ("member fenced", "oak", ["fir left", "db failed there"]),
        ("no evidence", "fir", ["its run ended without a record"]),
    ],
)
def test_log_of_one_side(tmp_path, story, host, words):
    case = read(tmp_path, {host: LOGS[story][host]})
    summary = of_past(case, "", past(case)).partition("\n\n")[0]
    assert [each for each in words if each not in summary] == []


def test_clean_stop_needs_no_earlier_ring(tmp_path):
    assert told(read(tmp_path, {host: lines[5:] for host, lines in LOGS["restart"].items()})) == "fir: clean stop"


def test_shutdown_needs_no_exit_line(tmp_path):
    assert told(read(tmp_path, {"fir": LOGS["restart"]["fir"][:6]})) == "fir: clean stop"


def test_proxmox_survivor_names_the_victim(tmp_path):
    logs = silent().wait(7).say([1], "pve-ha-crm[9]", "node 'fir': state changed from 'online' => 'unknown'")
    logs.wait(60).say([1], "pve-ha-crm[9]", "node 'fir': state changed from 'unknown' => 'fence'")
    logs.wait(60).say([1], "pve-ha-crm[9]", "fencing: acknowledged - got agent lock for node 'fir'")
    assert told(read(tmp_path, {"oak": logs.lines(1)})) == "fir: fell silent, then fenced"


def test_death_of_the_daemon_explains_only_one_departure(tmp_path):
    logs = Journals().wait(1).split(REST).wait(-2).say([3], "systemd[1]", DIED).wait(2).start(3).join(3)
    logs.condemn("peer process is no longer available").fence().split(REST).boot(3)
    assert told(read(tmp_path, {host: logs.lines(node) for node, host in logs.hosts.items()})) == "fir: daemon died | fir: fenced"


def answer(folder, logs):
    case = read(folder, {host: logs.lines(node) for node, host in logs.hosts.items()})
    return of_past(case, "", past(case))


@pytest.mark.parametrize(
    ("node", "tag", "text", "words"),
    [
        (
            1,
            "pacemaker-fenced[4]",
            "notice: Client stonith_admin.9 wants to fence (reboot) fir",
            "at the request of stonith_admin",
        ),
        (3, "sbd[5]", "emerg: do_exit: Rebooting system: reboot", "it was fenced by its own sbd"),
        (3, "sbd[5]", "notice: servant_md: Received command reset from oak on disk /dev/sdb", "it was fenced by Pacemaker"),
    ],
)
def test_reason_precedes_the_departure(tmp_path, node, tag, text, words):
    summary = answer(tmp_path, Journals().say([node], tag, text).split(REST).condemn().fence()).splitlines()[0]
    assert words in summary
    assert LOST not in summary


def test_poison_pill_is_not_the_victims_decision(tmp_path):
    text = answer(tmp_path, Journals().say([3], "sbd[5]", "Received command reset from oak on disk /dev/sdb").split(REST))
    assert "it was fenced by a message on its sbd device" in text
    assert "See who asked for the fence" in text


def test_proxmox_declaration_causes_no_departure(tmp_path):
    logs = silent().say([1], "pve-ha-crm[9]", "node 'fir': state changed from 'unknown' => 'fence'").boot(3).restart()
    logs.wait(25).say([1], "pve-ha-crm[9]", "fencing: acknowledged - got agent lock for node 'fir'").wait(40).split(REST)
    assert answer(tmp_path, logs).splitlines()[0].endswith("it stopped responding.")


def test_retry_belongs_to_the_same_departure(tmp_path):
    logs = silent().condemn().fence("No route to host").wait(900).condemn().fence()
    assert "it stopped responding. fir was fenced by Pacemaker" in answer(tmp_path, logs)


def test_request_of_the_loser_is_only_quoted(tmp_path):
    logs = cut_off().say([3], "pacemaker-schedulerd[4]", f"warning: Cluster node oak will be fenced: {LOST}").condemn().fence()
    text = answer(tmp_path, logs)
    assert "oak was to be fenced" not in text
    assert "Cluster node oak will be fenced" in text


def test_node_that_outlives_its_fence_leaves_a_doubt(tmp_path):
    assert "not certain" in answer(tmp_path, Journals().condemn("db failed there").fence().wait(70).split(REST))


def test_fabric_fence_is_no_network_fault(tmp_path):
    text = answer(tmp_path, Journals().condemn("db failed there").fence().split(REST, [3]))
    assert "not certain" in text
    assert "cables" not in text


def test_unchecked_clock_proves_no_order(tmp_path):
    logs = silent().condemn().fence()
    case = read(tmp_path, {"oak": [line for line in logs.lines(1, ahead=-9) if "pacemaker" in line], "elm": logs.lines(2)})
    text = of_past(case, "", past(case))
    assert "not certain" in text
    assert "the times are taken as they stand" in text


def test_manual_confirmation_is_named(tmp_path):
    logs = (
        silent()
        .condemn()
        .say([1], "pacemaker-controld[4]", "notice: Peer fir was terminated (off) by a human on behalf of a: OK")
    )
    assert "fir was declared fenced by hand" in answer(tmp_path, logs)


def test_fence_on_another_day_has_its_date(tmp_path):
    logs = Journals().stop().wait(3 * 86400).condemn().fence().boot(3).restart()
    assert "was fenced by Pacemaker at 2025-06-0" in answer(tmp_path, logs)


def test_late_fence_does_not_clear_the_ring(tmp_path):
    assert answer(tmp_path, STORIES["late fence"][0]).count("Next: Follow up the reason for the fence.\n") == 1


def test_shutdown_after_a_quick_return_is_not_the_cause(tmp_path):
    logs = Journals().daemon([1], "A processor failed, forming new configuration.").wait(6).fence()
    logs.daemon([1], "A new membership (1.20) was formed. Members joined: 3 left: 3").wait(1)
    logs.daemon([1], "Node 3 was shut down by sysadmin", "CFG").daemon([1], "A new membership (1.24) was formed. Members left: 3")
    assert told(read(tmp_path, {"oak": logs.lines(1)})) == "fir: fell silent | fir: fenced, then clean stop"


def agrees(part, whole):
    """Return whether an explanation claims no more than the one from the whole logs."""
    margin = timedelta(seconds=15)
    if part.time < (whole.since or whole.time) - margin and not (whole.fence and whole.fence.begun <= part.time):
        return False
    if whole.back and (part.since or part.time) > whole.back + margin:
        return False
    if part.fence and part.fence.is_cause and not part.since:
        return bool(whole.fence and whole.fence.is_cause)
    if part.cause in (whole.cause, Cause.UNKNOWN):
        return True
    if part.cause is Cause.SILENCE or part.lost:  # These state only a symptom.
        return whole.cause not in (Cause.STOPPED, Cause.LEFT)
    if part.cause is Cause.LEFT and whole.cause is Cause.STOPPED:  # Only the node's own log says why it has left.
        return True
    if part.cause is Cause.HOST_FAILED and whole.cause is Cause.SILENCE:  # Only the fence explains the boot away.
        return part.confidence is not Confidence.CERTAIN and whole.last.cause is part.cause
    if part.cause is Cause.ENDED:
        return part.confidence is not Confidence.CERTAIN and whole.last.cause not in (Cause.NETWORK, Cause.NOT_SCHEDULED)
    # The logs may begin after the departure, and show only how the run ended.
    return part.cause is whole.last.cause and all(node == part.node for node, each in part.evidence if each.ring)


@pytest.mark.parametrize("seed", series(range(40), in_ci=4))
@pytest.mark.parametrize("story", LOGS)
@pytest.mark.extensive
def test_cut_logs_do_not_contradict_the_whole(tmp_path, story, seed):
    full, random = read(tmp_path, LOGS[story]), Random(seed)
    truths = departures(full)
    for _ in range(15):
        spans = {
            host: sorted(random.choice([end, random.randint(0, len(lines))]) for end in (0, len(lines)))
            for host, lines in LOGS[story].items()
            if random.random() < 0.8
        }
        case = read(tmp_path, {host: LOGS[story][host][first:last] for host, (first, last) in spans.items()})
        for part in departures(case):
            node = full.aliases.get(case.name(part.node), part.node)
            assert any(agrees(part, whole) for whole in truths if whole.node == node), f"{spans}: {told(case)}"


@pytest.mark.parametrize("seed", series(range(60), in_ci=6))
@pytest.mark.extensive
def test_mangled_logs_still_give_incidents_in_order(tmp_path, seed):
    random = Random(seed)
    for logs in LOGS.values():
        mangled = {host: [line for line in lines if random.random() < 0.7] for host, lines in logs.items()}
        for lines in mangled.values():
            place = random.choice([0, random.randint(0, len(lines))])
            lines[:] = lines[place:] + lines[:place]
        case = read(tmp_path, mangled)
        for node in (None, *case.names):
            times = [each.time for each in departures(case, node)]
            assert times == sorted(times)


def program(line):
    return line.split()[2].partition("[")[0]


def facts(case):
    """Return the links of the chain that the summaries of all incidents state."""
    texts = [of_past(case, "", past(case, until=each.time)) for each in past(case).outages]
    summaries = re.sub("(?m)^Possible (causes|reasons).*", "", "\n".join(text.partition("\n\n")[0] for text in texts))
    return set(re.findall(r"lost quorum at|was fenced|daemon crashed|not scheduled|Unit Hang|db failed there", summaries))


@pytest.mark.extensive
@pytest.mark.parametrize("story", STORIES)
def test_more_evidence_never_gives_a_poorer_answer(tmp_path, story):
    """Compare the whole logs with those that lack one program's lines on one host."""
    whole = facts(read(tmp_path, LOGS[story]))
    for host, lines in LOGS[story].items():
        for omitted in sorted(set(map(program, lines))):
            fewer = [line for line in lines if program(line) != omitted]
            assert facts(read(tmp_path, LOGS[story] | {host: fewer})) <= whole, (host, omitted)


@pytest.mark.extensive
@pytest.mark.parametrize(("story", "seed"), [("stop under a watchdog", 26), ("network card", 14)])
def test_cuts_that_once_told_another_story(tmp_path, story, seed):
    test_cut_logs_do_not_contradict_the_whole(tmp_path, story, seed)
