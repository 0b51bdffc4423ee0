"""No view of an incident is wrong or calls it healthy, every remedy works, and no healthy cluster raises an alarm."""

import pytest

from devtools.campaigns.diagnosis import incidents, scoring, views


@pytest.fixture(autouse=True)
def quick_starts(monkeypatch, tmp_path_factory):
    """Without cached bytecode, compiling would take most of the CPU time of each daemon's start and each login."""
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    monkeypatch.setenv("PYTHONPYCACHEPREFIX", str(tmp_path_factory.getbasetemp() / "bytecode"))
    views.preload()


def check(incident, build, logs, tally, *, is_incident):
    result = scoring.run(incident, build, logs)
    print(result)
    tally.add(is_incident=is_incident, **result.facts())
    assert result.findings() == []


@pytest.mark.campaign(seeds=scoring.SAMPLE_INCIDENTS)
def test_incident(seed, build, logs, tally):
    check(incidents.incident(seed), build, logs, tally, is_incident=True)


@pytest.mark.campaign(seeds=2)
def test_healthy_cluster(seed, build, logs, tally):
    """Twenty consecutive seeds cover every layout."""
    check(incidents.healthy(seed), build, logs, tally, is_incident=False)


@pytest.mark.campaign
@pytest.mark.alone
def test_explain_names_most_causes_and_every_check_was_exercised(tally):
    assert scoring.shortfall(tally.read()) is None
