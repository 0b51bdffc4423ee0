"""When a host counts as having resources that its Pacemaker does not serve."""

import pytest

from corosyncctl.cluster import init_system
from corosyncctl.cluster.programs import NoReply
from corosyncctl.pacemaker import stored_cib

STOPPED = "ActiveState=inactive\nLoadState=loaded\nJob=\n"
CIB = "<cib><configuration><resources>{}</resources></configuration></cib>"


@pytest.fixture
def is_unserved(monkeypatch, tmp_path):
    def ask(unit=STOPPED, resources="<primitive/>", installed=True, running=False):
        def reply(_command, _seconds):
            if unit is None:
                raise NoReply("systemctl")
            return unit

        (tmp_path / "cib.xml").write_text(CIB.format(resources))
        monkeypatch.delenv("COROSYNC_INSTANCE", raising=False)
        monkeypatch.setattr(stored_cib, "FILE", tmp_path / "cib.xml")
        monkeypatch.setattr(stored_cib, "has_pacemaker_cluster", lambda: installed)
        monkeypatch.setattr(stored_cib, "runs_pacemaker", lambda: running)
        monkeypatch.setattr(init_system, "reply_of", reply)
        return stored_cib.is_unserved(1)

    return ask


@pytest.mark.parametrize("state", ["inactive", "failed"])
def test_a_stopped_or_failed_unit_leaves_the_resources_unserved(is_unserved, state):
    assert is_unserved(STOPPED.replace("inactive", state))


@pytest.mark.parametrize(
    "difference",
    [
        {"unit": STOPPED.replace("inactive", "activating")},
        {"unit": STOPPED.replace("Job=", "Job=117")},
        {"unit": STOPPED.replace("loaded", "masked")},
        {"unit": None},
        {"resources": ""},
        {"installed": False},
        {"running": True},
    ],
    ids=["starting", "queued at boot", "masked", "silent systemd", "blank CIB", "uninstalled", "started by hand"],
)
def test_an_ordinary_host_is_not_blamed(is_unserved, difference):
    assert not is_unserved(**difference)


@pytest.mark.parametrize(("had_resources", "answers"), [(True, True), (False, True), (True, False)])
def test_a_user_who_may_not_read_the_cib_relies_on_the_background_reader(
    is_unserved, monkeypatch, tmp_path, had_resources, answers
):
    monkeypatch.setattr(stored_cib, "may_have_pacemaker_cluster", lambda: True)
    monkeypatch.setattr(stored_cib.os, "access", lambda *_: False)
    monkeypatch.setattr(stored_cib.publication, "HAD_RESOURCES", tmp_path if had_resources else tmp_path / "absent")
    monkeypatch.setattr(init_system, "is_running", lambda: answers)
    assert is_unserved(installed=False) == (had_resources and answers)
