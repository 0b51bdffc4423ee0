"""What Pacemaker would do about the loss of node a, in states from the distribution's scheduler. No daemon runs."""

import math
import os
import subprocess
import time
from xml.etree import ElementTree

import pytest

from coroipc.library import Deadline
from corosyncctl.guard import pacemaker as guard
from corosyncctl.guard.facts import Role
from corosyncctl.guard.steps import How, Stop
from corosyncctl.pacemaker import fencer, forecast, losses, reader, tools
from corosyncctl.pacemaker.cib import set_attribute
from corosyncctl.pacemaker.state import State
from corosyncctl.tool import Failed
from tests.interop.cib_parts import ban, clone, pairs, primitive, rule

pytestmark = pytest.mark.interop

CIB = """<cib validate-with="pacemaker-3.5" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1" dc-uuid="1"
crm_feature_set="3.3.0"><configuration><crm_config><cluster_property_set id="options">{properties}</cluster_property_set>
</crm_config><nodes>{nodes}</nodes><resources>{resources}</resources><constraints>{constraints}</constraints>{topology}{tags}
</configuration><status/></cib>"""


def device(name="power", meta=None, **parameters):
    parameters = "".join(f'<nvpair id="{name}-{key}" name="pcmk_host_{key}" value="{it}"/>' for key, it in parameters.items())
    content = f'<instance_attributes id="{name}-i">{parameters}</instance_attributes>{pairs("meta", name, **(meta or {}))}'
    return f'<primitive id="{name}" class="stonith" type="fence_x">{content}</primitive>'


def prefer(name, node, score=100):
    return f'<rsc_location id="prefer-{name}-{node}" rsc="{name}" node="{node}" score="{score}"/>'


def marked(*names):
    references = "".join(f'<obj_ref id="{name}"/>' for name in names)
    return f'<tags><tag id="allow-outage">{references}</tag></tags>'


def levels(*devices, target='target="a"'):
    parts = (f'<fencing-level id="l{index}" {target} index="{index}" devices="{it}"/>' for index, it in enumerate(devices, 1))
    return f"<fencing-topology>{''.join(parts)}</fencing-topology>"


WEB, DB, POWER = primitive("web"), primitive("db"), device(list="a b c r")
HOME = prefer("web", "a")
REPLICAS = clone(DB, promotable="true")
BUNDLE = f'<bundle id="b1"><podman image="i" replicas="2"/><network control-port="3121"/>{DB}</bundle>'
REMOTE = '<primitive id="r" class="ocf" provider="pacemaker" type="remote"/>'
WITH_PRIMARY = '<rsc_colocation id="with" rsc="web" with-rsc="all" with-rsc-role="Master" score="INFINITY"/>'
WITH_WEB = '<rsc_colocation id="with" rsc="db" with-rsc="web" score="INFINITY"/>'
NO_PING = rule('<expression id="e" attribute="pingd" operation="lt" value="1"/>')
ONLY_ON_A = rule('<expression id="e" attribute="#uname" operation="ne" value="a"/>')
DRBD_FENCE = ONLY_ON_A.replace('"rule" rsc="web"><rule', '"drbd-fence-by-handler-r0-all" rsc="all"><rule role="Master"')
OPT_IN = {"symmetric-cluster": "false"}
WATCHDOG = {"have-watchdog": "true", "stonith-watchdog-timeout": "30"}
SCORES = {"a": {"master-db": "9"}, "b": {"master-db": "5"}}
UNSCORED = {"a": {"master-db": "9"}, "b": {"master-db": "-INFINITY"}}
AZURE = """<rsc_location id="health" rsc-pattern="!health-.*"><rule id="scored" score-attribute="#health-azure">
<expression id="everywhere" attribute="#uname" operation="defined"/></rule></rsc_location>"""
HEALTHY = {"#health-azure": "0"}
CUSTOM = {"node-health-strategy": "custom"}
ASYNC = REPLICAS.replace(
    'provider="pacemaker" type="Stateful">',
    """provider="heartbeat" type="pgsql">
<instance_attributes id="pg"><nvpair id="mode" name="rep_mode" value="async"/><nvpair id="list" name="node_list" value="a b c"/>
</instance_attributes>""",
)
STREAMING = {"a": {"master-db": "9"}} | {node: {"db-data-status": "STREAMING|ASYNC"} for node in "bc"}
PING = device("ping", check="none").replace("fence_x", "fence_heuristics_ping")
STANDBY = {"b": {"standby": "on"}}
QUORUM_NODE = {"c": {"standby": "on"}}
WEB_OPTED_IN = HOME + prefer("web", "b", 1)
POWER_TAG = '<tags><tag id="devices"><obj_ref id="power"/></tag></tags>'
POWER_ON_A = (
    rule('<expression id="e" attribute="#uname" operation="eq" value="a"/>').replace("web", "power").replace("-INF", "INF")
)


@pytest.fixture
def predict(tmp_path, monkeypatch):
    """Return a function that starts a simulated cluster, changes it, and predicts the loss of each node.

    ``attributes`` are transient, by node, and ``permanent`` has a's other ones.
    ``failed`` has the resources that have failed to start, by node. The last
    action is ``age`` seconds old, and ``fences`` has the results of a's fences, the newest first.
    """

    def simulate(resources=WEB, constraints=HOME, devices=POWER, *, nodes="ab", properties=None, attributes=None, **changes):
        file = tmp_path / "cib.xml"

        def run(*arguments):
            command = ["crm_simulate", "--quiet", "--in-place", f"--xml-file={file}", *arguments]
            subprocess.run(command, check=True, capture_output=True)

        members = "".join(f'<node id="{number}" uname="{name}"/>' for number, name in enumerate(nodes, 1))
        permanent = "".join(f'<nvpair id="{key}" name="{key}" value="{it}"/>' for key, it in changes.get("permanent", {}).items())
        members = members.replace('"a"/>', f'"a"><instance_attributes id="of-a">{permanent}</instance_attributes></node>')
        members += "".join(f'<node id="{name}" uname="{name}" type="remote"/>' for name in changes.get("remote", ()))
        properties = {"node-health-strategy": "migrate-on-red"} | (properties or {})
        text = CIB.format(
            properties="".join(f'<nvpair id="{name}" name="{name}" value="{value}"/>' for name, value in properties.items()),
            nodes=members,
            resources=devices + resources,
            constraints=constraints,
            topology=changes.get("topology", ""),
            tags=changes.get("tags", ""),
        )
        file.write_text(text)
        run(*(f"--node-up={name}" for name in nodes), *(f"--op-inject={result}" for result in changes.get("probes", ())))
        for node, name in changes.get("failed", {}).items():
            run(f"--op-inject={name}_start_0@{node}=1")
        cib = ElementTree.parse(file)
        for node, values in (attributes or {}).items():
            for name, value in values.items():
                set_attribute(cib.find(f"status/node_state[@uname='{node}']"), name, value)
        for node in changes.get("failed", {}):
            for pair in cib.iterfind(f"status/node_state[@uname='{node}']//nvpair"):
                pair.set("value", "INFINITY" if pair.get("name").startswith("fail-count-") else pair.get("value"))
        for node in changes.get("without_pacemaker", ""):
            state = cib.find(f"status/node_state[@uname='{node}']")
            state.attrib.update(crmd="offline", join="down", expected="down")
            state[:] = []
        for node in changes.get("missing", ""):
            cib.find(f"status/node_state[@uname='{node}']").set("in_ccm", "false")
        for path, name, value in changes.get("later", ()):
            block = ElementTree.fromstring(pairs("meta", "later", **{name: value}))
            block.tag = "cluster_property_set" if path == "crm_config" else block.tag
            cib.find(f".//{path}").append(block)
        cib.write(file)
        for _ in range(changes.get("transitions", 2)):
            run()
        cib = ElementTree.parse(file).getroot()
        for action in cib.iter("lrm_rsc_op"):
            action.set("last-rc-change", str(int(time.time()) - changes.get("age", 3600)))
        monitor = forecast.state_in(cib, Deadline("test", 60)).monitor
        history = ElementTree.SubElement(monitor, "fence_history")
        for status in changes.get("fences", ()):
            ElementTree.SubElement(history, "fence_event", target="a", action="reboot", status=status, completed="noon")
        monkeypatch.setattr(tools, "read_monitor", lambda *_: monitor)
        monkeypatch.setattr(tools, "read_cib", lambda *_: cib)
        monkeypatch.setattr(tools, "is_idle", lambda *_: False)
        monkeypatch.setattr(reader, "EXAMINE_SECONDS", changes.get("seconds", 60))
        monkeypatch.setattr(fencer, "devices_for", lambda target, _: changes["fencer"].get(target, ()))
        return reader.read()

    return simulate


def loss_of(found, name="a"):
    assert not found.failover.unknown
    return next(loss for loss in found.failover.losses if loss.name == name)


def case(name, *expected, **options):
    return pytest.param(*expected, options, id=name)


@pytest.mark.parametrize(
    "options",
    [
        case("plain"),
        case("group", resources=f'<group id="g">{DB}{WEB}</group>'),
        case("clone", resources=WEB + clone(DB)),
        case("follower-of-a-primary", resources=WEB + REPLICAS, constraints=WITH_PRIMARY,
             attributes={"a": {"master-db": "9"}, "b": {"master-db": "5"}}),
        case("bundle", resources=WEB + BUNDLE, remote=["b1-0", "b1-1"]),
        case("remote-node", resources=WEB + REMOTE, constraints=prefer("web", "r"), remote="r"),
        case("node-that-only-votes", nodes="abc", without_pacemaker="c", devices=device(list="a b")),
        case("one-of-three-in-standby", nodes="abc", attributes=STANDBY),
        case("failed-start-beside-a-third-node", nodes="abc", failed={"b": "web"}),
        case("parked-resource", resources=f'<group id="g">{primitive("db", target_role="Stopped")}{WEB}</group>{primitive("x")}'),
        case("connected-nodes", constraints=HOME + NO_PING, attributes={node: {"pingd": "1"} for node in "ab"}),
        case("no-resources", resources="", constraints="", devices=""),
        case("devices-banned-from-their-targets", devices=device("fa", list="A") + device("fb", map="b:2"),
             constraints=HOME + ban("fa", "a") + ban("fb", "b")),
        case("device-that-fails-on-its-target", devices=device("fa", list="a") + device("fb", list="b"),
             failed={"a": "fa", "b": "fb"}),
        case("port-named-like-the-node", devices=device(map="a.example.org:a;b:2")),
        case("cloned-device", devices=clone(POWER)),
        case("device-for-any-host", devices=device(check="none")),
        case("hosts-that-the-agent-lists", devices=device(), fencer={"a": ["power"], "b": ["power"]}),
        case("sbd-disk", devices=device().replace("fence_x", "fence_sbd")),
        case("watchdog", devices="", properties=WATCHDOG),
        case("second-level", topology=levels("absent", "power")),
        case("level-with-a-condition", devices=PING + POWER, topology=levels("ping,power")),
        case("device-before-the-watchdog", properties=WATCHDOG, topology=levels("power", "watchdog")),
        case("watchdog-beside-a-device-that-no-other-node-may-use", properties=WATCHDOG, constraints=HOME + ban("power", "b")),
        case("failed-fence-that-has-since-succeeded", fences=["pending", "success", "failed"]),
        case("health-rule", resources=REPLICAS, constraints=AZURE, properties=CUSTOM,
             attributes={node: HEALTHY | SCORES[node] for node in "ab"}),
        case("opt-in", properties=OPT_IN, constraints="".join(prefer(name, node) for name in ("web", "power") for node in "ab")),
        case("device-opted-in-by-a-tag", properties=OPT_IN, tags=POWER_TAG,
             constraints=WEB_OPTED_IN + prefer("devices", "a") + prefer("devices", "b")),
        case("device-opted-in-by-a-pattern", properties=OPT_IN,
             constraints=WEB_OPTED_IN + (prefer("x", "a") + prefer("x", "b")).replace('rsc="x"', 'rsc-pattern="!web"')),
        case("device-opted-in-by-a-rule", properties=OPT_IN, constraints=WEB_OPTED_IN + POWER_ON_A.replace('"eq"', '"gte"')),
        case("hosts-in-a-template", devices=POWER.replace("primitive", "template").replace('"power"', '"model"')
             + '<primitive id="power" template="model"/>'),
        case("hosts-of-another-device", devices=device("old", meta={"target_role": "Stopped"}, list="a b")
             + '<primitive id="power" class="stonith" type="fence_x"><instance_attributes id-ref="old-i"/></primitive>'),
    ],
)  # fmt: skip
def test_an_ordinary_cluster_is_ready(predict, options):
    found = predict(**options).failover.losses
    assert len(found) >= 2
    assert {(loss.verdict, *loss.tied) for loss in found} == {("ready",)}, found


@pytest.mark.parametrize(
    ("reason", "options"),
    [
        case("standby", "without a, web would run nowhere (b is in standby)", attributes=STANDBY),
        case("leftover-ban", "web would run nowhere (web is banned from b)", constraints=ban("web", "b", "cli-ban")),
        case("banned-group", "db and web would run nowhere (g is banned from b)",
             resources=f'<group id="g">{DB}{WEB}</group>', constraints=ban("g", "b", "cli-ban")),
        case("spare-in-maintenance", "(b is in maintenance)", attributes={"b": {"maintenance": "true"}}),
        case("unmanaged", "(Pacemaker does not manage web)", later=[("primitive[@id='web']", "is_managed", "false")]),
        case("resource-between-two-nodes", "web would run nowhere (b is in standby)", constraints=prefer("web", "b"),
             attributes=STANDBY, transitions=0),
        case("standby-of-a-replica-and-a-gateway-test", "db (promoted) would run nowhere (b is in standby)",
             resources=WEB + REPLICAS, constraints=WITH_PRIMARY + NO_PING,
             attributes={"a": {"master-db": "9", "pingd": "1"}, "b": {"master-db": "-INFINITY", "standby": "on"}}),
        case("standby-beside-a-ban-that-is-no-cause", "web would run nowhere (b is in standby)", attributes=STANDBY,
             resources=WEB + DB, constraints=HOME + ban("db", "b", "cli-ban"), tags=marked("db")),
        case("standby-and-ban", "(b is in standby and web is banned from b)", attributes=STANDBY,
             constraints=ban("web", "b", "cli-ban")),
        case("standby-under-a-health-rule", "(b is in standby)", constraints=HOME + AZURE, properties=CUSTOM,
             attributes={"a": HEALTHY, "b": HEALTHY | STANDBY["b"]}),
        case("maintenance-mode", "maintenance mode", later=[("crm_config", "maintenance_mode", "true")]),
        case("fencing-disabled", "fencing is disabled", properties={"stonith-enabled": "false"}),
        case("spare-shutting-down", "(Pacemaker is stopping on b)", attributes={"b": {"shutdown": "1700000000"}}),
        case("spare-missing-from-the-ring", "(Pacemaker is not running on b)", without_pacemaker="b", missing="b"),
        case("replica-that-has-just-started", "(db has no promotion score on b)", resources=REPLICAS, constraints="",
             attributes=UNSCORED, age=0),
    ],
)  # fmt: skip
def test_a_choice_or_a_passing_state_is_an_obstacle_but_no_failure(predict, reason, options):
    loss = loss_of(predict(**options))
    assert [(reason in obstacle.reason, obstacle.is_failure) for obstacle in loss.obstacles] == [(True, False)], loss


@pytest.mark.parametrize(
    ("reason", "options"),
    [
        case("failed-start", "without a, web would run nowhere (web_start_0 on b", failed={"b": "web"}),
        case("failed-start-beside-a-standby", "(b is in standby and web_start_0 on b", failed={"b": "web"}, attributes=STANDBY),
        case("failed-start-beside-a-quorum-node", "(web_start_0 on b", nodes="abc", failed={"b": "web"}, attributes=QUORUM_NODE),
        case("replica-without-a-score-beside-a-quorum-node", "(db has no promotion score on b)", resources=REPLICAS,
             constraints="", nodes="abc", attributes=UNSCORED | QUORUM_NODE),
        case("attribute-that-is-named-like-a-database", "(b lacks the attribute db-client)", resources=WEB + REPLICAS,
             constraints=rule('<expression id="e" attribute="db-client" operation="not_defined"/>'), attributes=SCORES,
             permanent={"db-client": "1"}),
        case("device-opted-in-only-on-its-target", "no other node may use power", properties=OPT_IN,
             constraints=WEB_OPTED_IN + POWER_ON_A),
        case("software-missing-on-the-spare", "(the probe of web on b failed: not installed)", probes=["web_monitor_0@b=5"]),
        case("file-missing-on-the-spare", "(the probe of web on b failed: invalid parameter)", probes=["web_monitor_0@b=2"]),
        case("red-spare", "(#health-disk is red on b)", attributes={"b": {"#health-disk": "red"}}),
        case("spare-without-a-gateway", "(pingd is 0 on b)", constraints=NO_PING,
             attributes={"a": {"pingd": "1"}, "b": {"pingd": "0"}}),
        case("spare-without-an-attribute", "(b lacks the attribute role)", attributes={"a": {"role": "web"}},
             constraints=rule('<expression id="e" attribute="role" operation="ne" value="web"/>')),
        case("spare-without-pacemaker", "web would run nowhere (Pacemaker is not running on b)", without_pacemaker="b"),
        case("replica-without-a-score", "db (promoted) would run nowhere (db has no promotion score on b)", resources=REPLICAS,
             constraints="", attributes=UNSCORED),
        case("replica-without-a-score-beside-a-voter", "nowhere (db has no promotion score on b)", resources=REPLICAS,
             constraints="", attributes=UNSCORED, nodes="abc", without_pacemaker="c"),
        case("replica-without-a-score-under-a-health-rule", "(db has no promotion score on b)", resources=REPLICAS,
             constraints=AZURE, properties=CUSTOM, attributes={node: HEALTHY | UNSCORED[node] for node in "ab"}),
        case("disconnected-asynchronous-replicas", "(db has no promotion score on b and c)", resources=ASYNC, constraints="",
             nodes="abc", attributes={"a": {"master-db": "9"}, "b": {"db-data-status": "DISCONNECT"}}),
        case("outdated-drbd-peer", "(DRBD has fenced a replica of all)", resources=REPLICAS, constraints=DRBD_FENCE,
             attributes=SCORES),
        case("no-device", "a has no fence device", devices=""),
        case("misspelt-host", "a has no fence device", devices=device(list="a.example.org b")),
        case("host-that-the-agent-omits", "a has no fence device", devices=device(), fencer={"b": ["power"], "": ["power"]}),
        case("disabled-device", "a has no fence device", devices=device(list="a", meta={"target_role": "Stopped"})
             + device("other", list="b")),
        case("agent-that-only-pings", "a has no fence device", devices=PING),
        case("agent-that-waits-for-a-human", "a has no fence device", devices=POWER.replace("fence_x", "meatware")),
        case("watchdog-without-a-timeout", "a has no fence device", devices="", properties={"have-watchdog": "true"}),
        case("device-banned-from-the-spare", "no other node may use power", constraints=HOME + ban("power", "b")),
        case("device-not-opted-in", "no other node may use power", properties=OPT_IN,
             constraints=HOME + prefer("web", "b", 1) + prefer("power", "a")),
        case("incomplete-level", "no fencing level of a", topology=levels("power,absent", target='target-pattern="^a"')),
        case("level-with-only-a-condition", "no fencing level of a", devices=PING + POWER, topology=levels("ping")),
        case("level-without-the-watchdog", "no fencing level of a", topology=levels("absent"), properties=WATCHDOG),
        case("failed-device", "no other node can fence a, so its resources would not move (power_start_0 on b",
             failed={"b": "power"}),
        case("failed-device-without-a-list", "(power_start_0 on b", devices=device(), failed={"b": "power"}, fencer={}),
        case("failed-device-behind-kdump", "(power_start_0 on b", failed={"b": "power"}, topology=levels("dump", "power"),
             devices=device("dump", list="a b").replace("fence_x", "fence_kdump") + POWER),
        case("failed-device-before-the-watchdog", "(power_start_0 on b", failed={"b": "power"}, properties=WATCHDOG),
        case("failed-device-before-the-watchdog's-level", "(power_start_0 on b", failed={"b": "power"}, properties=WATCHDOG,
             topology=levels("power", "watchdog")),
        case("untried-device-beside-a-failed-one", "b has not tried fa", devices=device("fa", list="a") + device("fb", list="b"),
             constraints=HOME + prefer("fa", "a"), failed={"b": "fb"}),
        case("failed-fence", "the last attempt to fence a has failed", fences=["pending", "failed", "success"]),
    ],
)  # fmt: skip
def test_any_other_obstacle_is_a_failure(predict, reason, options):
    loss = loss_of(predict(**options))
    assert [(reason in obstacle.reason, obstacle.is_failure) for obstacle in loss.obstacles] == [(True, True)], loss


def test_bad_health_is_named_and_the_fence_device_is_not_blamed(predict):
    attributes = {"a": HEALTHY, "b": {"#health-azure": "-1000000"}}
    (obstacle,) = loss_of(predict(constraints=HOME + AZURE, properties=CUSTOM, attributes=attributes)).obstacles
    assert (obstacle.reason, obstacle.is_failure) == ("without a, web would run nowhere (#health-azure is -1000000 on b)", True)


@pytest.mark.parametrize(
    ("stranded", "options"),
    [
        case("constraint", ["web"], constraints=ban("web", "b")),
        case("not-installed-where-banned", ["web"], constraints=ONLY_ON_A, probes=["web_monitor_0@b=5"]),
        case("opt-in", ["web"], properties=OPT_IN, constraints=HOME + prefer("power", "b")),
        case("follower", ["web", "db"], resources=WEB + DB, constraints=ONLY_ON_A + WITH_WEB),
        case("end-of-a-group", ["web"], resources=f'<group id="g">{DB}{WEB}</group>', constraints=ONLY_ON_A),
        case("beside-a-standby", ["web"], constraints=ONLY_ON_A, attributes=STANDBY),
        case("test-database-that-gives-way", ["db"], resources=WEB + DB, constraints=HOME + WITH_WEB.replace('"INF', '"-INF')),
    ],
)
def test_a_pinned_resource_is_a_failure_until_the_remedy_has_marked_it(predict, tmp_path, monkeypatch, stranded, options):
    loss = loss_of(predict(**options))
    (obstacle,) = loss.obstacles
    assert (obstacle.reason, obstacle.is_failure) == (f"without a, {' and '.join(stranded)} would run nowhere", True)
    file = tmp_path / "cib.xml"
    command = obstacle.remedy.partition("mark it: ")[2]
    subprocess.run(command, shell=True, check=True, env=os.environ | {"CIB_file": str(file)})
    monkeypatch.setattr(tools, "read_cib", lambda *_: ElementTree.parse(file).getroot())
    loss = loss_of(reader.read())
    assert (loss.verdict, loss.tied) == ("ready", stranded)
    assert not guard.stranded(Stop([1], How.STOP, forecast.of_stop([1])))


def test_a_resource_that_is_pinned_beside_a_node_that_only_votes_can_be_marked(predict):
    (obstacle,) = loss_of(predict(constraints=ban("web", "b"), nodes="abc", without_pacemaker="c")).obstacles
    assert "mark it: cibadmin" in obstacle.remedy
    assert "mark it" not in loss_of(predict(without_pacemaker="b")).obstacles[0].remedy


def test_a_resource_that_is_stopped_already_does_not_keep_a_node_from_being_expelled(predict):
    predict(WEB + DB, HOME + ban("db", "ab"))
    assert reader.loss_of("a", 1, ()).verdict == "ready"


def test_the_remedy_ends_a_transient_maintenance(predict):
    assert "--lifetime reboot" in loss_of(predict(attributes={"b": {"maintenance": "true"}})).obstacles[0].remedy


def test_a_stop_of_one_instance_leaves_the_others_on_its_node():
    stop = '<rsc_op operation="stop" on_node="b"><primitive id="db:1"/></rsc_op>'
    graph = f"<graph><synapse><action_set>{stop}</action_set></synapse></graph>"
    monitor = ElementTree.fromstring('<result><resources><resource id="db:0"/></resources></result>')
    roles = [Role("db", False, ["a", "b", "b"]), Role("db", False, ["a", "b"])]
    state = State(ElementTree.Element("cib"), monitor)
    state.roles = roles
    assert [role.nodes for role in forecast._roles_after(state, ElementTree.fromstring(graph), "a")] == [["b"], []]


def test_a_marked_resource_hides_no_other(predict):
    loss = loss_of(predict(WEB + DB, ONLY_ON_A + ban("db", "b", "cli-ban"), tags=marked("web")))
    assert (loss.verdict, loss.stranded, loss.tied) == ("not ready", ["db"], ["web"])


def test_a_resource_that_could_not_start_again_is_stranded(predict):
    order = '<rsc_order id="after" first="db" then="web" symmetrical="false"/>'
    found = predict(WEB + DB, HOME + order, later=[("primitive[@id='db']", "target_role", "Stopped")])
    assert [(obstacle.reason, obstacle.is_failure) for obstacle in loss_of(found).obstacles] == [
        ("without a, web would run nowhere", True)
    ]


def test_a_remote_node_needs_a_fence_device_and_a_place_for_its_resources(predict):
    loss = loss_of(predict(WEB + REMOTE, ban("web", "ab", "cli-ban"), device(list="a b"), remote="r"), "r")
    assert (loss.id, loss.stranded) == (0, ["web"])
    assert loss.obstacles[0].reason.startswith("r has no fence device")


@pytest.mark.parametrize(
    ("reason", "options"),
    [
        case("device-of-another-node", "power has no pcmk_host_list", devices=device(), fencer={}),
        case("asynchronous-replicas", "chooses a replica only once the primary is gone", resources=WEB + ASYNC,
             constraints=WITH_PRIMARY, nodes="abc", attributes=STREAMING),
        case("attribute-of-the-primary", "a rule tests db-status", resources=WEB + REPLICAS,
             constraints=rule('<expression id="e" attribute="db-status" operation="ne" value="PRI"/>'),
             attributes={"a": SCORES["a"] | {"db-status": "PRI"}, "b": SCORES["b"] | {"db-status": "HS:sync"}}),
    ],
)  # fmt: skip
def test_what_the_facts_leave_open_is_unknown(predict, reason, options):
    loss = loss_of(predict(**options))
    assert (loss.verdict, reason in loss.unknown) == ("unknown", True), loss


@pytest.mark.parametrize(
    ("properties", "is_known"), [({}, False), ({"enable-acl": "true", "dc-version": "2"}, False), ({"dc-version": "2"}, True)]
)
def test_a_cib_that_acls_may_have_filtered_gives_no_verdict(predict, monkeypatch, properties, is_known):
    monkeypatch.setattr(reader.os, "geteuid", lambda: 4242)
    found = predict(properties=properties).failover
    assert (bool(found.losses), "ACLs" in found.unknown) == (is_known, not is_known)


def test_a_hung_forecast_costs_only_its_own_answer(predict, monkeypatch):
    run = forecast.run
    monkeypatch.setattr(forecast, "run", lambda *_, seconds: run("sleep", "600", seconds=seconds))
    found = predict(devices=device(list="b"), seconds=5)
    assert (found.running, [loss.verdict for loss in found.failover.losses]) == ({"web": ["a"]}, ["not ready", "unknown"])
    assert "simulation did not reply" in loss_of(found, "b").unknown


def test_a_choice_that_could_not_be_tested_is_a_failure(predict, monkeypatch):
    def fail(*_):
        raise Failed("too slow")

    monkeypatch.setattr(losses, "_forecast", fail)
    assert [obstacle.is_failure for obstacle in loss_of(predict(attributes=STANDBY)).obstacles] == [True]


def test_a_healthy_cluster_is_planned_once_for_each_node_and_never_simulated(predict, monkeypatch):
    """With 90 resources, a simulation would take longer than all the rest of ``status``."""
    commands, run = [], forecast.run
    monkeypatch.setattr(forecast, "run", lambda *command, seconds: commands.append(command) or run(*command, seconds=seconds))
    follower = WITH_PRIMARY.replace('rsc="web"', 'rsc="ip"')
    found = predict(WEB + REPLICAS + primitive("ip"), ONLY_ON_A + follower, nodes="abc", attributes=SCORES, tags=marked("web"))
    assert {loss.verdict for loss in found.failover.losses} == {"ready"}
    assert ["--run" in command for command in commands] == [True] * 3


def test_a_shutdown_lock_counts_although_its_node_has_only_probed_the_resource_since(predict):
    """The controller keeps the lock of a node that returns in standby, and replaces the recorded stop with a probe."""
    predict(primitive("web", target_role="Stopped"), nodes="abc", properties={"shutdown-lock": "true"}, attributes=STANDBY)
    cib, deadline = tools.read_cib(None), Deadline("test", 60)
    cib.find(".//nvpair[@name='target-role']").set("value", "Started")
    cib.find("status/node_state[@uname='b']//lrm_resource[@id='web']").set("shutdown-lock", "1")
    found = losses.placements(forecast.state_in(cib, deadline), deadline, (), "abc")
    assert [list(loss.stranded) for loss in found] == [["web"], [], ["web"]]


@pytest.mark.parametrize(
    ("test", "least", "most"),
    [
        ('operation="gt" start="{soon}">', 500, 602),
        ('operation="lt" end="{soon}">', 500, 602),
        ('operation="lt" end="2000-01-01">', math.inf, math.inf),
        ('operation="date_spec"><date_spec id="night" hours="0-5"/>', 0, 60),
    ],
)
def test_a_rule_about_the_time_limits_how_long_a_forecast_holds(predict, test, least, most):
    soon = time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(time.time() + 600))
    predict(constraints=rule(f'<date_expression id="e" {test.format(soon=soon)}</date_expression>'))
    assert least <= forecast.seconds_until_rules_change(tools.read_state(), Deadline("test", 60)) <= most
