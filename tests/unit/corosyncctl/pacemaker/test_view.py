"""The rarer values that Pacemaker's schemas allow in its status and its CIB."""

from xml.etree.ElementTree import fromstring

import pytest

from corosyncctl.pacemaker import view
from corosyncctl.pacemaker.state import State

NODE = '<nodes><node name="a" id="1" online="true" type="member"/></nodes>'
BUNDLE = """<nodes><node name="db-0" id="db-0" online="true" type="remote" id_as_resource="db-podman-0"/></nodes>
<resources><bundle id="db"><replica id="0">
<resource id="db-podman-0" active="true"><node name="a"/></resource></replica></bundle></resources>"""


def parsed(status="", configuration="", states=""):
    cib = fromstring(f"<cib><configuration>{configuration}</configuration><status>{states}</status></cib>")
    return view.of(State(cib, fromstring(f"<result>{status}</result>")), True, "")


@pytest.mark.parametrize(
    ("action", "status", "fences"),
    [("on", "success", 0), ("on", "pending", 0), ("off", "success", 1), ("reboot", "pending", 1), ("reboot", "failed", 0)],
)
def test_unfencing_is_not_a_fence(action, status, fences):
    history = f'<fence_history><fence_event action="{action}" status="{status}" target="a"/></fence_history>'
    assert parsed(NODE + history).nodes[1].fences == fences


@pytest.mark.parametrize(("controller", "online"), [("online", True), ("1790000000", True), ("offline", False), ("0", False)])
def test_a_ping_node_is_online_while_its_controller_is(controller, online):
    node = '<nodes><node name="a" id="1" online="false" type="ping"/></nodes>'
    assert parsed(node, states=f'<node_state id="1" join="member" crmd="{controller}"/>').nodes[1].online is online


@pytest.mark.parametrize(("target", "roles"), [("Promoted", 2), ("Started", 2), ("Unpromoted", 1), ("slave", 1), ("Stopped", 0)])
def test_a_role_that_the_administrator_has_turned_off_is_not_expected(target, roles):
    clone = f'<resources><clone id="c" multi_state="true"><resource id="db" target_role="{target}"/></clone></resources>'
    assert len(parsed(clone).roles) == roles
    assert parsed(f'<summary><cluster_options stop-all-resources="true"/></summary>{clone}').roles == []


def test_a_bundles_replica_is_traced_to_its_host_and_its_role():
    seen = parsed(f'{BUNDLE}<failures><failure op_key="db-podman-0_start_0" node="a"/></failures>')
    assert seen.failures[0].resource == seen.roles[0].resource
    assert seen.guests == {"db-0": "a"}


@pytest.mark.parametrize(
    ("reason", "status", "result"), [("none", "complete", "error"), ("", "Timed Out", "Timed Out"), ("full", "Done", "full")]
)
def test_a_failure_has_its_most_specific_result(reason, status, result):
    failure = f'<failure op_key="db_start_0" exitstatus="error" exitreason="{reason}" status="{status}"/>'
    assert parsed(f"<failures>{failure}</failures>").failures[0].text.endswith(f": {result}")


@pytest.mark.parametrize(
    ("sets", "winner"),
    [(["", ""], 0), (["", 'score="INFINITY"', 'score="9"'], 1), (['score="9"', 'id="cib-bootstrap-options"', ""], 1)],
)
def test_property_sets_have_pacemakers_precedence(sets, winner):
    block = '<cluster_property_set {1}><nvpair name="p" value="{0}"/></cluster_property_set>'
    blocks = "".join(block.format(*each) for each in enumerate(sets))
    assert parsed(configuration=f"<crm_config>{blocks}</crm_config>").properties == {"p": str(winner)}


@pytest.mark.parametrize(("role", "expected"), [("", ["a", "b", "c"]), ("Started", ["a", "b", "c"]), ("Stopped", [])])
def test_an_enabled_watchdog_device_limits_the_nodes_that_need_sbd(role, expected):
    status = f'<resources><resource id="watchdog" resource_agent="stonith:fence_watchdog" target_role="{role}"/></resources>'
    hosts = '<instance_attributes><nvpair name="pcmk_host_list" value="A, b;c"/></instance_attributes>'
    device = f'<resources><primitive id="watchdog" type="fence_watchdog">{hosts}</primitive></resources>'
    assert parsed(status, device).watchdog_nodes == expected


def test_a_watchdog_device_with_another_id_exempts_no_node():
    hosts = '<instance_attributes><nvpair name="pcmk_host_list" value="a"/></instance_attributes>'
    device = f'<resources><primitive id="dog" type="fence_watchdog">{hosts}</primitive></resources>'
    assert parsed(configuration=device).watchdog_nodes == []
