"""The distribution's agents validate a resource on this host. No daemon runs."""

from xml.etree.ElementTree import fromstring

import pytest

from coroipc.library import Deadline
from corosyncctl.pacemaker.forecast import state_in
from corosyncctl.pacemaker.software import Checked, Host
from corosyncctl.pacemaker.validation import validate
from tests.interop.cib_parts import pairs

pytestmark = pytest.mark.interop

CIB = """<cib validate-with="pacemaker-3.5" admin_epoch="0" epoch="1" num_updates="0" crm_feature_set="3.3.0"><configuration>
<crm_config/><nodes/><resources><primitive id="web" class="ocf" provider="heartbeat" type="{}">{}</primitive></resources>
<constraints/></configuration><status/></cib>"""


def validated(agent, **parameters):
    cib = fromstring(CIB.format(agent, pairs("instance", "web", **parameters)))
    return validate(Host(state_in(cib, Deadline("test", 60)), "b"), "web")


def test_a_missing_program_is_a_fault():
    assert validated("anything", binfile="/bin/sleep") == validated("IPaddr2", ip="127.0.0.9") == Checked()
    assert "/opt/absent does not exist" in validated("anything", binfile="/opt/absent").fault


def test_an_agent_cannot_create_a_directory(tmp_path):
    found = validated("anything", binfile="/bin/sleep", logfile=tmp_path / "logs/web.log")
    assert (found, list(tmp_path.iterdir())) == (Checked(doubt="its agent cannot validate without changing this host"), [])
