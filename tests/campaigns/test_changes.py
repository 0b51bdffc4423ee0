"""Random cluster commands do no harm, even if they are concurrent or interrupted, and a rerun finishes them."""

import time
from collections import Counter

import pytest

from corosynclab.node import PACKAGES
from devtools.campaigns.changes import sequences
from devtools.campaigns.changes.run import run

STEPS = 10


def say(text):
    print(time.strftime("%T"), text)


@pytest.mark.campaign(seeds=1)
def test_commands_under_faults(seed, tally):
    tally.add(campaign="faults", commands=[command for step in run(seed, STEPS, say) for command in step])


@pytest.mark.campaign(seeds=1)
def test_hosts_join_and_leave_under_pacemaker(seed, logs, tally):
    tally.add(campaign="pacemaker", commands=sequences.run(seed, STEPS, say, PACKAGES, logs))


@pytest.mark.campaign
@pytest.mark.alone
def test_some_command_succeeded(tally):
    counts = Counter((facts["campaign"], *command) for facts in tally.read() for command in facts["commands"])
    for (campaign, command, outcome), count in sorted(counts.items()):
        print(f"{campaign:11}{command:17}{outcome:9}{count:4}")
    succeeded = {campaign for campaign, _, outcome in counts if outcome != "refused"}
    assert succeeded == {facts["campaign"] for facts in tally.read()}, "no command succeeded"
