"""Which stopped resources the distribution's scheduler shows to be an outage. No daemon runs."""

import os
import subprocess
import time
from xml.etree import ElementTree

import pytest

from corosyncctl.host import outages, pacemaker

pytestmark = pytest.mark.interop

CIB = """<cib validate-with="pacemaker-3.5" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1" dc-uuid="1"
crm_feature_set="3.3.0"><configuration><crm_config><cluster_property_set id="options">
<nvpair id="fencing" name="stonith-enabled" value="{fencing}"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="a">{a}</node><node id="2" uname="b">{b}</node></nodes>
<resources>{resources}</resources><constraints>{constraints}</constraints></configuration><status/></cib>"""


def pairs(tag, owner, **values):
    body = "".join(f'<nvpair id="{owner}-{name}" name="{name.replace("_", "-")}" value="{it}"/>' for name, it in values.items())
    return f'<{tag}_attributes id="{owner}-{tag}">{body}</{tag}_attributes>'


def primitive(name, **meta):
    return f'<primitive id="{name}" class="ocf" provider="pacemaker" type="Stateful">{pairs("meta", name, **meta)}</primitive>'


def clone(content, **meta):
    return f'<clone id="all">{pairs("meta", "all", **meta)}{content}</clone>'


def ban(name, nodes="ab"):
    return "".join(f'<rsc_location id="ban-{node}" rsc="{name}" node="{node}" score="-INFINITY"/>' for node in nodes)


def rule(expression):
    return f'<rsc_location id="rule" rsc="web"><rule id="r" score="-INFINITY">{expression}</rule></rsc_location>'


def failing(action, nodes="ab"):
    return [f"--op-fail=web_{action}_0@{node}=1" for node in nodes]


WEB, DB, OFF = primitive("web", migration_threshold=1), primitive("db"), primitive("db", target_role="Stopped")
REPLICAS = clone(DB, promotable="true")
WITH_PRIMARY = '<rsc_colocation id="with" rsc="web" with-rsc="all" with-rsc-role="Master" score="INFINITY"/>'
AFTER_DB = '<rsc_order id="after" first="db" then="web"/>'
GATEWAY = rule('<expression id="e" attribute="gateway" operation="not_defined"/>')
BUNDLE = f'<bundle id="b1"><podman image="i" replicas="2"/><network ip-range-start="192.0.2.1"/>{DB}</bundle>'


@pytest.fixture
def down(tmp_path):
    """Return a function that runs a simulated cluster, and returns the labels of its outages."""

    def simulate(resources, constraints="", *, standby="", events=(), transitions=3, age=3600, fencing="false"):
        file = tmp_path / "cib.xml"
        nodes = {node: pairs("instance", node, standby="on") * (node in standby) for node in "ab"}
        file.write_text(CIB.format(resources=resources, constraints=constraints, fencing=fencing, **nodes))
        for each in (["--node-up=a", "--node-up=b"], *[[]] * transitions):
            command = ["crm_simulate", "--quiet", "--in-place", f"--xml-file={file}", *each, *events]
            subprocess.run(command, check=True, capture_output=True)
        cib = ElementTree.parse(file).getroot()
        for action in cib.iter("lrm_rsc_op"):
            action.set("last-rc-change", str(int(time.time()) - age))
        status = subprocess.check_output(["crm_mon", "--output-as=xml", "--inactive"], env=os.environ | {"CIB_file": str(file)})
        monitor = ElementTree.fromstring(status)
        assert any(not role.nodes for role in pacemaker.roles(monitor)), "there is nothing to decide"
        return [each.label + " without a device" * each.needs_fence_device for each in outages.find(cib, monitor)]

    return simulate


def test_a_resource_that_fails_to_start_everywhere_is_down(down):
    assert down(WEB, events=failing("start"), transitions=4) == ["web"]


def test_a_resource_that_depends_on_a_disabled_one_is_not_down(down):
    assert down(WEB + OFF, AFTER_DB) == []


@pytest.mark.extensive
class TestOutages:
    def test_a_ban_from_every_node_takes_the_rest_of_the_group_down(self, down):
        assert down(f'<group id="g">{DB}{WEB}</group>', ban("db"), age=0) == ["db", "web"]

    def test_a_failure_is_an_outage_although_the_other_node_is_in_standby(self, down):
        assert down(WEB, standby="b", events=failing("start", "a")) == ["web"]

    def test_a_failed_stop_blocks_a_resource_without_fencing(self, down):
        assert down(WEB, events=["--op-inject=web_stop_0@a=1"], transitions=1) == ["web"]

    def test_a_missing_promotion_score_is_awaited_for_a_while(self, down):
        assert down(REPLICAS + WEB, WITH_PRIMARY, age=0) == []
        assert down(REPLICAS + WEB, WITH_PRIMARY) == ["db (promoted)", "web"]

    def test_an_attribute_from_an_agent_is_awaited_for_a_while(self, down):
        assert down(WEB, GATEWAY, age=0) == []
        assert down(WEB, GATEWAY) == ["web"]

    def test_a_missing_fence_device_is_named(self, down):
        assert down(WEB, fencing="true") == ["web without a device"]
        assert down(WEB + '<primitive id="f" class="stonith" type="fence_x"/>', ban("web"), fencing="true") == ["web"]

    def test_a_promotable_clone_without_instances_is_named_once(self, down):
        assert down(REPLICAS, ban("all")) == ["db"]


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("resources", "constraints", "options"),
    [
        pytest.param(f'<group id="g">{OFF}{WEB}</group>', "", {}, id="after-a-disabled-member"),
        pytest.param(clone(DB, promotable="true", target_role="Stopped") + WEB, WITH_PRIMARY, {}, id="with-a-disabled-primary"),
        pytest.param(clone(DB, promotable="true", target_role="Slave") + WEB, WITH_PRIMARY, {}, id="with-a-demoted-primary"),
        pytest.param(clone(OFF) + WEB, GATEWAY, {}, id="attribute-of-a-disabled-clone"),
        pytest.param(primitive("web", is_managed="false"), "", {}, id="unmanaged"),
        pytest.param(primitive("db", maintenance="true") + WEB, AFTER_DB, {}, id="after-one-in-maintenance"),
        pytest.param(REPLICAS + WEB, WITH_PRIMARY, {"standby": "ab"}, id="all-in-standby"),
        pytest.param(clone(DB) + WEB, GATEWAY, {"standby": "ab"}, id="attribute-lost-in-standby"),
        pytest.param(WEB, ban("web", "a"), {"standby": "b"}, id="its-only-node-in-standby"),
        pytest.param(WEB, '<rsc_ticket id="t" rsc="web" ticket="site"/>', {}, id="ticket-elsewhere"),
        pytest.param(WEB, rule('<date_expression id="d" operation="gt" start="2000-01-01"/>'), {}, id="date-rule"),
        pytest.param(WEB, "", {"events": failing("start", "a"), "transitions": 0}, id="being-recovered"),
        pytest.param(clone(DB, promotable="true", promoted_max="0"), "", {}, id="no-promotion-wanted"),
        pytest.param(BUNDLE, "", {}, id="bundle-that-is-starting"),
        pytest.param(BUNDLE.replace(DB, ""), "", {}, id="bundle-without-promotion"),
    ],
)
def test_an_intended_or_passing_stop_is_no_outage(down, resources, constraints, options):
    assert down(resources, constraints, **options) == []
