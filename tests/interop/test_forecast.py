"""The forecasts of the distribution's crm_simulate, for ordinary and troubled clusters. No daemon runs."""

import os
import signal
import subprocess
import sys
from unittest.mock import patch
from xml.etree import ElementTree

import pytest

from corosyncctl.guard.pacemaker import lost
from corosyncctl.pacemaker import forecast, tools
from corosynclab import wait_until

pytestmark = pytest.mark.interop

CIB = """<cib validate-with="pacemaker-3.5" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1"
crm_feature_set="3.3.0"><configuration><crm_config/>
<nodes><node id="1" uname="a">{}</node><node id="2" uname="b">{}</node></nodes>
<resources><primitive id="fence" class="stonith" type="fence_dummy"/>{}</resources>
<constraints><rsc_location id="pin" rsc="fence" node="b" score="-INFINITY"/>
<rsc_location id="home" rsc-pattern="web|group" node="a" score="5"/>{}</constraints></configuration><status/></cib>"""
WEB, IP, DB = (f'<primitive id="{name}" class="ocf" provider="pacemaker" type="Stateful"/>' for name in ("web", "ip", "db"))
GROUP = f'<group id="group">{IP}{WEB}</group>'
REPLICAS = (
    f'<clone id="dbs"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/></meta_attributes>{DB}</clone>'
)
BUNDLE = f'<bundle id="b1"><podman image="i" replicas="2"/><network ip-range-start="192.0.2.1"/>{DB}</bundle>'
BAN = '<rsc_location id="ban" rsc="web" node="b" score="-INFINITY"/>'
WITH_PRIMARY = '<rsc_colocation id="with" rsc="ip" with-rsc="dbs" with-rsc-role="Master" score="INFINITY"/>'


@pytest.fixture
def running(tmp_path):
    """Return a function that starts resources in a simulated cluster, and returns its CIB."""

    def start(resources, constraints="", scores=(10, 5), *, meta=()):
        file = tmp_path / "cib.xml"
        score = '<instance_attributes id="i{0}"><nvpair id="s{0}" name="master-db" value="{0}"/></instance_attributes>'
        file.write_text(CIB.format(*map(score.format, scores), resources, constraints))
        for events in (["--node-up=a", "--node-up=b"], []):
            subprocess.run(["crm_simulate", "--quiet", "--in-place", f"--xml-file={file}", *events], check=True)
        cib = ElementTree.parse(file).getroot()
        if meta:
            attributes = ElementTree.SubElement(cib.find(".//primitive[@id='web']"), "meta_attributes", id="meta")
            ElementTree.SubElement(attributes, "nvpair", id="pair", name=meta[0], value=meta[1])
        return cib

    return start


def outcome(cib, **options):
    with patch.object(tools, "read_cib", lambda: cib):
        result = forecast.of_stop([1], **options)
    assert not result.error
    assert any("a" in role.nodes for role in result.before)
    return [role.label for role in lost(result.before, result.after)], result.blocked, result.left_running


@pytest.mark.parametrize("resources", [GROUP, f'<clone id="c">{GROUP}</clone>', BUNDLE], ids=["group", "clone", "bundle"])
def test_ordinary_resources_and_a_pinned_fence_device_are_no_obstacle(running, resources):
    assert outcome(running(resources)) == ([], [], [])


def test_a_banned_resource_is_stranded_unless_it_is_disabled(running):
    assert outcome(running(WEB, BAN)) == (["web"], [], [])
    assert outcome(running(WEB + REPLICAS, BAN, meta=("target-role", "Stopped"))) == ([], [], [])


@pytest.mark.parametrize(("score", "stranded"), [(5, []), (-1, ["db (promoted)", "ip"])])
def test_a_promotion_needs_a_replica_with_a_score(running, score, stranded):
    assert outcome(running(REPLICAS + IP, WITH_PRIMARY, (10, score))) == (stranded, [], [])


@pytest.mark.parametrize("meta", [("is-managed", "false"), ("maintenance", "true")])
def test_an_unmanaged_resource_blocks_only_if_another_must_stop_after_it(running, meta):
    assert outcome(running(GROUP, meta=meta))[1:] == (["a"], ["ip", "web"])
    assert outcome(running(WEB, meta=meta)) == ([], [], ["web"])


def test_an_old_failure_no_longer_counts_once_its_node_has_restarted(running):
    cib = running(WEB)
    count = '<instance_attributes id="f"><nvpair id="n" name="fail-count-web#start_0" value="INFINITY"/></instance_attributes>'
    ElementTree.SubElement(cib.find("status/node_state[@id='2']"), "transient_attributes").append(ElementTree.fromstring(count))
    assert [outcome(cib, restarted=nodes)[0] for nodes in ([], [2])] == [["web"], []]


HELD_UP = """#!/bin/sh
for option; do case $option in --save-graph=*) mkfifo "${option#*=}";; esac; done
echo $$ >"$TMPDIR/pid"
exec /usr/sbin/crm_simulate "$@"
"""
"""The real tool, which blocks after it has written its working copy."""
ASKING = """import sys
from xml.etree.ElementTree import fromstring
from coroipc.library import Deadline
from corosyncctl.pacemaker import forecast
cib, deadline = fromstring(sys.argv[1]), Deadline("test", 600)
forecast.forecast(forecast.state_in(cib, deadline), deadline, [], "a")
"""


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_an_interrupted_command_leaves_no_copy_of_the_cib(running, tmp_path, number):
    cib, home = ElementTree.tostring(running(WEB)), tmp_path / "home"
    home.mkdir()
    (home / "crm_simulate").write_text(HELD_UP)
    (home / "crm_simulate").chmod(0o755)
    variables = {"TMPDIR": str(home), "PATH": f"{home}:{os.environ['PATH']}"}

    def copies():
        return [path.parent for path in home.rglob("*") if path.name in ("cib.xml", "result.xml")]

    with subprocess.Popen([sys.executable, "-c", ASKING, cib], env=os.environ | variables) as command:
        try:
            wait_until(lambda: len(copies()) == 2, "the working copy")
            assert {folder.stat().st_mode & 0o777 for folder in copies()} == {0o700}
            command.send_signal(number)
            command.wait()
            wait_until(lambda: not any(path.is_dir() for path in home.iterdir()), "the folder to be deleted")
        finally:
            command.kill()
            os.kill(int((home / "pid").read_text()), signal.SIGKILL)
