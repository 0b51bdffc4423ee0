"""What is examined on the host b, to which the loss of a would move the resource web."""

import json
import os
from dataclasses import replace
from xml.etree.ElementTree import fromstring, parse

import pytest

from corosyncctl.cluster.codec import encode
from corosyncctl.commands.services import loss_as_json
from corosyncctl.diagnose.checks import all_nodes, readiness, shared_files
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.collect.readiness import FenceTest, Readiness
from corosyncctl.diagnose.model.findings import Severity
from corosyncctl.guard.verdict import NodeLoss
from corosyncctl.pacemaker import fence_devices, host_files, named_files, software, validation
from corosyncctl.pacemaker.software import Checked, Host
from corosyncctl.pacemaker.state import State
from corosyncctl.ssh import Reply

A, B = NodeLoss("a", 1, moves={"web": ["b"]}), NodeLoss("b", 2)


def host(agent="systemd:nginx", *, name="b", mount="", mounted_on="a", tags="", nodes="", **parameters):
    resources = [("web", agent, "a", parameters)]
    if mount:
        resources.append(("disk", "ocf:heartbeat:Filesystem", mounted_on, {"directory": mount}))
    primitives = status = ""
    for resource, kind, node, own in resources:
        pairs = "".join(f'<nvpair name="{key}" value="{value}"/>' for key, value in own.items())
        primitives += f'<primitive id="{resource}"><instance_attributes>{pairs}</instance_attributes></primitive>'
        status += f'<resource id="{resource}" resource_agent="{kind}" active="true"><node name="{node}"/></resource>'
    cib = f"<cib><configuration><resources>{primitives}</resources>{tags}</configuration></cib>"
    return Host(
        State(fromstring(cib), fromstring(f"<result><nodes>{nodes}</nodes><resources>{status}</resources></result>")), name
    )


def command(program, ignore="no", key="ExecStart"):
    return f"{key}={{ path={program} ; argv[]={program} -g daemon on; ; ignore_errors={ignore} ; pid=0 }}"


@pytest.mark.parametrize(
    ("shown", "options", "fault", "doubt"),
    [
        (f"LoadState=loaded\n{command('/bin/sh')}", {}, "", ""),
        (f"LoadState=loaded\n{command('sh')}", {}, "", ""),
        (f"LoadState=loaded\n{command('/opt/absent', 'yes')}", {}, "", ""),
        (f"LoadState=loaded\nRootDirectory=/jail\n{command('/opt/absent')}", {}, "", ""),
        (f"LoadState=loaded\n{command('/opt/absent')}", {}, "/opt/absent, which nginx.service runs, is missing", ""),
        (f"LoadState=loaded\n{command('/opt/absent')}", {"mount": "/srv"}, "is missing", ""),
        (f"LoadState=loaded\n{command('/opt/absent')}", {"mount": "/opt/"}, "", "storage that is not mounted"),
        (f"LoadState=loaded\n{command('/opt/absent')}", {"mount": "/opt", "mounted_on": "b"}, "is missing", ""),
        ("LoadState=masked", {"mount": "/opt"}, "the unit nginx.service is masked", ""),
        ("LoadState=not-found", {}, "the unit nginx.service is missing", ""),
        (None, {}, "", "could not be looked up"),
    ],
)
def test_a_unit_needs_its_program_unless_storage_provides_it(monkeypatch, shown, options, fault, doubt):
    monkeypatch.setattr(software, "output_of", lambda _, seconds: shown and f"Id=nginx.service\n{shown}")
    (found,) = host(**options).check(["web"]).values()
    assert [(expected in text, bool(text)) for expected, text in zip((fault, doubt), found, strict=True)] == [
        (True, bool(fault)),
        (True, bool(doubt)),
    ]


def before(program, ignore="no"):
    return command(program, ignore, "ExecStartPre")


def environment(path, ignore="no"):
    return f"EnvironmentFiles={path} (ignore_errors={ignore})"


@pytest.mark.parametrize(
    ("lines", "fault"),
    [
        ([before("/opt/absent", "yes"), before("/bin/sh"), before("/run/generated")], ""),
        ([before("/opt/absent"), before("/bin/sh")], "/opt/absent, which nginx.service runs, is missing"),
        ([before("/etc/passwd")], "/etc/passwd, which nginx.service runs, is not executable"),
        ([before("/srv/script"), before("/opt/absent")], "/opt/absent, which nginx.service runs, is missing"),
        ([environment("/etc/absent", "yes"), environment("/etc/passwd"), environment("/etc/pass*")], ""),
        ([environment("/run/generated"), environment("/srv/settings")], ""),
        ([environment("/etc/absent"), environment("/etc/passwd")], "/etc/absent, which nginx.service reads, is missing"),
        (["User=root", "Group=54321"], ""),
        (["User=absent", "DynamicUser=yes"], ""),
        (["User=absent"], "the user absent, as which nginx.service runs, does not exist"),
        (["Group=absent"], "the group absent, as which nginx.service runs, does not exist"),
        (["Requires=sysinit.target srv.mount idle.service running.service"], ""),
        (["Requires=idle.service absent.service"], "the unit absent.service, which nginx.service requires, is missing"),
        (["Requires=masked.socket"], "the unit masked.socket, which nginx.service requires, is masked"),
    ],
)
def test_a_unit_needs_its_scripts_environment_accounts_and_required_units(monkeypatch, lines, fault):
    shown = {
        "nginx": "\n".join(["Id=nginx.service", "LoadState=loaded", command("/bin/sh"), *lines]),
        "idle.service": "LoadState=loaded\nActiveState=inactive",
        "running.service": "LoadState=masked\nActiveState=active",
        "absent.service": "Id=absent.service\nLoadState=not-found",
        "masked.socket": "Id=masked.socket\nLoadState=masked",
    }
    monkeypatch.setattr(software, "output_of", lambda words, seconds: "\n\n".join(map(shown.get, words[words.index("--") + 1 :])))
    assert host(mount="/srv").check(["web"])["web"].fault == fault


def test_a_program_that_this_user_cannot_see_is_not_missing(monkeypatch):
    stat = os.stat

    def refuse(path, **options):
        if path == "/opt/private/web":
            raise PermissionError
        return stat(path, **options)

    monkeypatch.setattr(software, "output_of", lambda _, seconds: f"LoadState=loaded\n{command('/opt/private/web')}")
    monkeypatch.setattr(os, "stat", refuse)
    assert host().check(["web"]) == {"web": Checked()}


def test_an_agent_must_be_installed(monkeypatch, tmp_path):
    monkeypatch.setitem(software.AGENTS, "ocf", tmp_path)
    spare = host("ocf::site:web")
    faults = software.faults_in(spare.check(spare.arriving([A, B])))
    assert [[it.reason for it in loss.obstacles] for loss in software.with_faults([A, B], "b", faults)] == [
        [f"web would not start on b: its agent {tmp_path}/site/web is missing"],
        [],
    ]
    (tmp_path / "site").mkdir()
    (tmp_path / "site/web").touch(0o755)
    assert spare.check(["web"]) == {"web": Checked()}


def test_neither_a_marked_resource_nor_one_that_moves_elsewhere_is_examined():
    assert host(tags='<tags><tag id="allow-outage"><obj_ref id="web"/></tag></tags>').arriving([A]) == []
    assert host(name="c").arriving([A]) == []


@pytest.mark.parametrize(
    ("status", "output", "mount", "is_fault"),
    [
        (5, "Jan 09 ERROR: user web does not exist.", "/srv", True),
        (5, "ocf-exit-reason:Source address 10.0.0.9 appears not to be available on this system.", "", False),
        (5, "ocf-exit-reason:We are not serving [10.0.0.9], hence can not make it a preferred source address", "", False),
        (5, "ocf-exit-reason:Setup problem: couldn't find command: exportfs", "/srv", True),
        (5, "ocf-exit-reason:Configuration file /etc/absent/httpd.conf not found!", "/srv", True),
        (5, "ocf-exit-reason:Configuration file /srv/httpd.conf not found!", "/srv", False),
        (5, "ocf-exit-reason:Setup problem: couldn't find command: /srv/bin/web", "/srv", False),
        (5, "ocf-exit-reason:/etc/passwd includes a file that is not there", "/srv", False),
        (5, "mkdir: Read-only file system\nJan 09 ERROR: cannot create /var/log/web", "", False),
        (6, "ocf-exit-reason:Volume group does not exist, or is not visible on this node", "", False),
    ],
)
def test_a_complaint_counts_only_if_a_healthy_passive_host_cannot_have_it(status, output, mount, is_fault):
    found = validation.interpret(host(mount=mount), status, output)
    assert (bool(found.fault), bool(found.doubt)) == (is_fault, not is_fault)


@pytest.mark.parametrize(
    ("device", "relations", "is_missing"),
    [
        ("/dev/absent", "", True),
        (
            "/dev/absent",
            '<group id="g"><primitive id="web"/><primitive id="other"/></group><rsc_order first="g" then="x"/>',
            True,
        ),
        ("/dev/null", "", False),
        ("server:/export", "", False),
        ("/dev/absent", '<group id="g"><primitive id="volume"/><primitive id="web"/></group>', False),
        ("/dev/absent", '<group id="g"><primitive id="web"/></group><rsc_order first="drbd" then="g"/>', False),
        ("/dev/absent", '<rsc_colocation rsc="web" with-rsc="drbd"/>', False),
        ("/dev/absent", '<tag id="t"><obj_ref id="web"/></tag><resource_set><resource_ref id="t"/></resource_set>', False),
    ],
)
def test_a_file_system_needs_its_device_unless_another_resource_comes_first(device, relations, is_missing):
    spare = host("ocf:heartbeat:Filesystem", device=device)
    assert spare.state.parameters("web") == {"device": device}
    spare.state.cib.append(fromstring(f"<relations>{relations}</relations>"))
    assert validation.missing_device(spare, "web") == (device if is_missing else "")


def test_an_agents_complaint_is_cut_before_a_password():
    assert "hunter2" not in validation.interpret(host(), 5, "ERROR: cannot log in with password hunter2").fault


@pytest.fixture
def files(tmp_path, monkeypatch):
    """Return a function that compares the file ``config`` and the key of the hosts a and b. None stands for a missing file."""
    monkeypatch.setattr(named_files, "_RUNTIME_PATH", named_files.re.compile("/run/"))
    monkeypatch.setattr(host_files, "KEY_FILE", tmp_path / "key")

    def compare(contents, keys=("k", "k"), parameter="config", **options):
        replies = {}
        for name, content, key in zip("ab", contents, keys, strict=True):
            (tmp_path / "key").write_text(key)
            (tmp_path / "file").write_text(content or "")
            if content is None:
                os.unlink(tmp_path / "file")
            replies[name] = named_files.read(host(name=name, **{parameter: tmp_path / "file"}, **options), b"salt")
        assert "secret" not in json.dumps(encode(replies))
        results, losses = shared_files.check(replies, [A, B])
        return [result.severity for result in results], [loss.verdict for loss in losses]

    return compare


def test_a_missing_file_is_a_fault_and_a_different_one_is_only_shown(files, tmp_path):
    ready = ["ready", "ready"]
    assert files(["secret", "secret"]) == files([None, None]) == ([], ready)
    assert files(["secret", "other"]) == ([Severity.PASS], ready)
    assert files(["secret", None]) == ([Severity.FAIL], ["not ready", "ready"])
    assert files(["1", None], parameter="pidfile") == files(["secret", None], mount=tmp_path) == ([], ready)


def test_the_keys_must_be_equal_only_if_there_is_a_remote_node(files):
    assert files("xx", "kl") == files("xx", nodes='<node name="r" type="remote"/>') == ([], ["ready", "ready"])
    assert files("xx", "kl", nodes='<node name="r" type="remote"/>') == ([Severity.FAIL], ["not ready", "not ready"])


def report(losses, own):
    """Return a node's report, as it arrives over ssh."""
    predicted = readiness.losses(HostMeasurements(losses=tuple(losses), readiness=own))
    return all_nodes.parse(Reply(json.dumps({"findings": [], "failover": list(map(loss_as_json, predicted))}), ""))


@pytest.mark.parametrize(
    ("spare", "verdict"),
    [
        (Readiness("b"), "ready"),
        (Readiness("b", software={"web": Checked(doubt="its storage is not mounted")}), "ready"),
        (Readiness("b", software={"web": Checked("nginx is missing")}), "not ready"),
        (Readiness("b", [FenceTest("power", "a", False, target_id=1)]), "not ready"),
        (Readiness(unknown="Pacemaker does not respond"), "unknown"),
        (None, "unknown"),
    ],
)
def test_each_verdict_comes_from_the_survivor_and_includes_its_checks(spare, verdict):
    """Each node can only tell that it can fence the other, as with devices that have no list of hosts."""
    reports = {"a": report([replace(A, unknown="no list"), B], Readiness("a"))}
    reports["b"] = report([A, replace(B, unknown="no list")], spare) if spare else all_nodes.NodeReport({})
    losses = all_nodes.cluster_losses([A, B], reports)
    assert [loss.verdict for loss in losses] == [verdict, "ready"]
    (shown,) = (it.result for it in all_nodes.combine(reports, losses) if it.rule == "failover")
    assert ("ready for" in shown.measured) == (verdict == "ready")


@pytest.mark.parametrize(
    ("agents", "remarks"), [(["fence_ipmilan", "fence_ilo5"], True), (["fence_ipmilan", "fence_apc"], False)]
)
def test_a_node_with_only_its_own_controller_gets_a_remark(agents, remarks):
    devices = [fence_devices.Device(agent, agent, ["a"], ["b"], ["b"], []) for agent in agents]
    test = FenceTest("power", "a", True, shares_power=fence_devices.shares_power(host().state, devices, "a"))
    result = readiness.fencing(HostMeasurements(readiness=Readiness("b", [test])))
    assert (result.severity, "loss of power on a" in result.suggestion) == (Severity.PASS, remarks)


@pytest.mark.parametrize(
    ("parameters", "seconds"), [({}, 60), ({"pcmk_reboot_timeout": "2min"}, 120), ({"pcmk_off_timeout": "5"}, 60)]
)
def test_a_device_gets_the_time_of_a_real_fence(parameters, seconds):
    assert fence_devices.seconds_for(host(**parameters).state, "web") == seconds


def test_an_agent_validates_without_the_history_of_all_resources(monkeypatch):
    """Otherwise doctor's time grows with the square of their number."""
    spare, seen = host("ocf:heartbeat:nginx"), []
    spare.state.cib.append(fromstring("<status><node_state><transient_attributes/><lrm/></node_state></status>"))

    def run(*command, seconds):
        seen.extend(element.tag for element in parse(command[1].removeprefix("CIB_file=")).iterfind("status/node_state/*"))
        return 0, ""

    monkeypatch.setattr(validation, "run", run)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert (validation.validate(spare, "web"), seen) == (Checked(), ["transient_attributes"])
    assert spare.state.cib.find("status/node_state/lrm") is not None
