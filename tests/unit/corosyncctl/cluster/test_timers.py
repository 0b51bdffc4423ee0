"""The timer profiles: what ``config new`` writes and prints, and how ``doctor`` judges them."""

import re

import pytest

from corosyncctl.__main__ import main
from corosyncctl.cluster.timers import PROFILES
from corosyncctl.commands.new_cluster import NewNode, configuration
from corosyncctl.config_files.editor import editor
from corosyncctl.config_files.edits import INTERFACES, add_link, settings_of
from corosyncctl.diagnose.checks.catalog import RULES
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.model.findings import Severity
from corosyncctl.host import cloud
from corosyncd.config.ring_parameters import derive


def host(totem, size, **more):
    times = derive(totem, size).published
    written = {f"totem.{key}": value for key, value in totem.items()}
    return HostMeasurements(
        written=written, node_count=size, token=times["token"] / 1000, consensus=times["consensus"] / 1000, **more
    )


@pytest.mark.parametrize("name", ["corosync.yaml", "corosync.conf"])
@pytest.mark.parametrize(
    ("option", "token", "tolerated", "failover"),
    [("", "3650", 6, 8), ("--timers fast", "1800", 2.5, 4), ("--timers cloud", "30000", 60, 66)],
)
def test_config_new_writes_and_reports_the_timers(tmp_path, capsys, name, option, token, tolerated, failover):
    file = tmp_path / name
    assert main(["config", "new", "a=192.0.2.1", "-o", str(file), "-k", f"{tmp_path}/key", *option.split()]) == 0
    assert settings_of(name, file.read_text())["totem.token"] == token
    text = capsys.readouterr().out
    assert f"outage of {tolerated} s; failover from a lost host takes {failover} s" in text
    assert ("Proxmox HA" in text) == (failover > 60)


AZURE = {"sys_vendor": "Microsoft Corporation", "chassis_asset_tag": "7783-7084-3265-9085-8269-3286-77"}


@pytest.fixture
def firmware(tmp_path, monkeypatch):
    """Return a function that gives this host DMI strings."""
    monkeypatch.setattr(cloud, "DMI", tmp_path)
    return lambda strings: [(tmp_path / name).write_text(f"{text}\n") for name, text in strings.items()]


@pytest.mark.parametrize(
    ("strings", "provider"),
    [
        (AZURE, "Azure"),
        (AZURE | {"sys_vendor": "American Megatrends Inc."}, "Azure"),
        ({"sys_vendor": "Amazon EC2", "product_name": "m5.large"}, "AWS"),
        ({"sys_vendor": "Xen", "product_version": "4.11.amazon"}, "AWS"),
        ({"sys_vendor": "Google", "product_name": "Google Compute Engine"}, "Google Cloud"),
        ({"product_serial": "GoogleCloud-0123ABCD"}, "Google Cloud"),
        (AZURE | {"product_name": "Virtual Machine", "chassis_asset_tag": "1234-5678-1234-5678-1234-5678-12"}, ""),
        ({"sys_vendor": "Google", "bios_vendor": "Google", "product_name": "Eve"}, ""),
        ({"sys_vendor": "Xen", "product_version": "4.17"}, ""),
        ({"sys_vendor": "QEMU", "chassis_asset_tag": ""}, ""),
        ({}, ""),
    ],
)
def test_only_the_three_clouds_are_recognised(firmware, strings, provider):
    firmware(strings)
    assert cloud.provider() == provider


@pytest.mark.parametrize("name", ["corosync.yaml", "corosync.conf"])
def test_config_new_prefers_the_option_then_the_file_and_then_the_cloud(tmp_path, firmware, capsys, name):
    firmware(AZURE)
    file = tmp_path / name
    for option, token, said in (
        ("", "30000", "Timers: cloud, because Azure pauses"),
        ("--timers standard", "3650", "Timers: standard ("),
        ("", "3650", "Timers: standard, as already configured"),
    ):
        assert main(["config", "new", "a=192.0.2.1", "-o", str(file), "-k", f"{tmp_path}/key", "--force", *option.split()]) == 0
        assert settings_of(name, file.read_text())["totem.token"] == token
        assert said in capsys.readouterr().out


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("runs", "token"),
    [
        ([("AWS", "")], "30000"),
        ([("", "")], "3650"),
        ([("AWS", "--timers fast")], "1800"),
        ([("", ""), ("AWS", "")], "3650"),
        ([("AWS", "--two-node"), ("", "")], "30000"),
    ],
)
def test_setup_follows_the_cloud_of_the_nodes_unless_the_timers_are_chosen(cluster, firmware, runs, token):
    firmware(AZURE)  # The command need not run on a node.
    cluster.files, cluster.members, cluster.in_force = {}, set(), ""
    for provider, option in runs:
        cluster.extra = {"cloud": provider}
        assert main(["setup", "n1=192.0.2.1", "n2=192.0.2.2", *option.split()]) == 0
    assert settings_of("a.yaml", cluster.in_force)["totem.token"] == token


@pytest.mark.parametrize("size", [2, 3, 64])
def test_standard_has_the_default_timeouts_of_three_nodes(size):
    standard, default = host(PROFILES["standard"].totem, size), host({}, 3)
    assert (standard.token, standard.consensus) == (default.token, default.consensus)


@pytest.mark.parametrize(("name", "intervals"), [("fast", ["200", "200"]), ("standard", []), ("cloud", [])])
def test_a_new_link_follows_the_profile(name, intervals):
    file = editor("a.yaml", configuration([NewNode("a", ("192.0.2.1",))], "test", timers=PROFILES[name]))
    add_link(file, 1, {"a": "198.51.100.1"})
    assert [each["knet_ping_interval"] for each in file.sections(INTERFACES)] == intervals


@pytest.mark.parametrize(
    ("totem", "size"),
    [(each.totem, size) for each in PROFILES.values() for size in (2, 64)]
    + [({}, 3), ({"token": 20000}, 3), ({"token": 30000, "consensus": 36000}, 2)]
    + [({"token": 5000}, 16), ({"token_coefficient": 1000}, 16), ({"consensus": 30000}, 3), ({"token": 300}, 2)]
    + [({"token": 3000, "consensus": 3000}, 3)],
)
def test_doctor_accepts_chosen_timers(totem, size):
    for name in ("timeouts", "token", "consensus"):
        result = RULES[name].check(host(totem, size))
        assert (result.severity, result.next_step, result.suggestion) == (Severity.PASS, "", "")


@pytest.mark.parametrize(
    ("totem", "watchdog", "token"),
    [({}, False, 3650), ({"token": 30000, "consensus": 36000}, True, 3650)],
)
def test_doctors_advice_gives_the_promised_time(totem, watchdog, token):
    advice = RULES["timeouts"].check(host(totem, 16, fencing_watchdog=watchdog)).next_step
    totem = {key: value for key, value in totem.items() if f"remove totem.{key}," not in advice}
    totem |= {key: int(value) for key, value in re.findall(r"totem\.(\w+): (\d+)", advice)}
    after = host(totem, 16, fencing_watchdog=watchdog)
    assert advice.startswith(f"For {after.token + after.consensus:.0f} s")
    assert (totem["token"], RULES["timeouts"].check(after).severity) == (token, Severity.PASS)
