"""A benchmark reports the settings in which its nodes differ from the defaults."""

from bench.lab import BenchLab, departures


def test_only_behaviour_that_differs_from_a_default_is_a_departure():
    totem = {"cluster_name": "a", "token": 3000, "consensus": 900, "interface": [{"linknumber": 1, "knet_pong_count": 1}]}
    found = departures({"totem": totem, "system": {"sched_rr": "no", "confinement": "yes", "run_dir": "/tmp"}})
    assert list(found) == ["totem.consensus: 900", "totem.interface.knet_pong_count: 1", "system.sched_rr: no"]


def test_a_setting_that_the_lab_itself_makes_is_reported_once(capsys):
    with BenchLab(2, totem={"token": 4321}):
        (line,) = capsys.readouterr().err.splitlines()
    assert "system.sched_rr: no" in line
    assert "totem.token: 4321" in line
