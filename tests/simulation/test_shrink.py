"""A run that violates a property shrinks to a short scenario that violates it, too, and only because of the defect."""

from __future__ import annotations

from dataclasses import replace

import pytest

from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Load, Plan, draw
from corosyncsim.plan.options import Options
from corosyncsim.run import execute
from corosyncsim.services.service_faults import with_services
from devtools.simulator.__main__ import main
from devtools.simulator.defects.ring import DEFECTS
from devtools.simulator.scenarios.scenario import blocks
from devtools.simulator.scenarios.scenario_programs import steps_of, without_orphans
from devtools.simulator.scenarios.scenario_runner import perform
from devtools.simulator.scenarios.shrink import shrink
from tests.simulation.failover_scenarios import SHORT_TIMEOUTS, found
from tests.support.series import series

pytestmark = pytest.mark.extensive

STRUCK = 2
SHRUNK_COMMANDS = 25
PLAN = Plan(
    seed=3,
    node_ids=(1, 2, 3, 4),
    timeouts=SHORT_TIMEOUTS,
    conditions=Conditions(loss=0.02, duplication=0.01),
    load=Load(pause=0.1, burst=5, large=0.02, largest=20_000, answers=0.05),
    barrier=True,
    faults=(
        Fault(0.8, faults.CRASH, 0.5, (STRUCK,)),
        Fault(1.0, faults.PARTITION, 0.3, (STRUCK, 3)),
        Fault(1.5, faults.PAUSE, 0.4, (1,)),
        Fault(1.9, faults.STORM, 0.2, (1, 2, 3, 4), conditions=Conditions(loss=0.3)),
        Fault(2.2, faults.MUTE, 0.1, (4,), number=1),
    ),
    duration=3.0,
)
NAMES = (
    "deliver a message twice",
    "skip the sequence store",
    "skip self-delivery",
    "request a frame twice",
    "ignore the commit tokens of others",
)


@pytest.mark.parametrize("name", series(NAMES, 0, in_ci=1))
def test_a_shrunk_scenario_fails_with_the_defect_is_clean_without_and_is_short(name: str) -> None:
    defect = DEFECTS[name]
    report, _ = execute(PLAN, adapt=defect.adapt(STRUCK))
    assert defect.number in found(report)
    text = shrink(PLAN, defect.number, (name, STRUCK))
    assert text
    again, runner = perform(text)
    assert again == text
    assert runner.report
    assert defect.number in found(runner.report)
    block = blocks(text)[0]
    assert len(block.commands()) <= SHRUNK_COMMANDS < report.messages + sum(report.faults.values())
    made, *steps = block.commands()
    sound = replace(made, options={key: value for key, value in made.options.items() if key not in ("defect", "struck")})
    _, runner = perform("\n".join(map(str, (sound, *steps))))
    assert runner.report
    assert runner.report.violations == ()


def test_shrinking_ends_at_its_limit_of_runs() -> None:
    text = shrink(PLAN, 2, ("deliver a message twice", STRUCK), runs_limit=10)
    assert text
    assert "shrunk in 10 runs" in text


def test_a_run_that_holds_does_not_shrink() -> None:
    assert shrink(PLAN, 2) is None


def test_a_run_of_whole_nodes_shrinks_to_its_faults_and_its_load() -> None:
    plan = replace(PLAN, services=Options(members=1), faults=(*PLAN.faults, Fault(0.9, faults.KILL_ENGINE, 0.0, (3,))))
    text = shrink(plan, 5, ("leave oneself out of the members", STRUCK), runs_limit=40)
    assert text
    assert "services=yes" in text
    assert perform(text)[0] == text


def test_a_defect_above_the_ring_shrinks_too() -> None:
    plan = replace(
        PLAN,
        seed=1,
        services=Options(members=1),
        faults=(
            *PLAN.faults,
            Fault(0.9, faults.KILL_ENGINE, 0.0, (STRUCK,), number=3),
            Fault(2.5, faults.ISOLATE, 1.0, (STRUCK,)),
        ),
        duration=4.0,
    )
    name = "claim quorum always"
    text = shrink(plan, 18, (name, STRUCK), runs_limit=40)
    assert text
    played, runner = perform(text)
    assert played == text
    assert runner.report
    assert 18 in found(runner.report)


@pytest.mark.exhaustive
@pytest.mark.pure
def test_a_run_of_whole_nodes_shrinks_to_what_its_members_did() -> None:
    name = "swap two messages of a group"
    plan = with_services(draw(2, (3, 3), 6.0))
    text = shrink(plan, 17, (name, plan.node_ids[1]))
    assert text
    made, *steps = blocks(text)[0].commands()
    assert len(plan.faults) > 5
    assert {step.verb for step in steps} <= {"start", "program", "join", "say", "say-safe", "quit", "check"}, "no chance or fault"
    assert len(made.options["nodes"].split(",")) < 3
    assert (steps[-1].at or 0.0) < plan.duration

    def violated(cluster, steps):
        _, runner = perform("\n".join(map(str, (cluster, *steps))))
        assert runner.report
        return found(runner.report)

    sound = replace(made, options={key: value for key, value in made.options.items() if key not in ("defect", "struck")})
    assert 17 in violated(made, steps)
    assert not violated(sound, steps)
    for index, step in enumerate(steps[:-1]):
        assert 17 not in violated(made, without_orphans(steps[:index] + steps[index + 1 :])), f"{step} is not needed"


def test_run_prints_a_shrunk_scenario_unless_told_not_to(capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["run", "--seeds", "1", "--nodes", "3", "--minutes", "0.05", "--defect", "drop the transitional configuration"]
    assert main(arguments) == 1
    assert "\ncluster nodes=" in capsys.readouterr().out
    assert main([*arguments, "--no-shrink"]) == 1
    assert "\ncluster nodes=" not in capsys.readouterr().out


def test_the_steps_of_a_member_keep_the_guarantee_of_each_message():
    verbs = ["say", "say-safe", "say"]
    commands = ["cluster nodes=1,2 services=yes", "form", "program 1 a", "join a red", *(f"{verb} a word" for verb in verbs)]
    _, runner = perform("\n".join([*commands, "run 1s"]))
    steps = steps_of(runner.cluster.programs.services.journal.clients)
    assert [step.verb for step in steps] == ["program", "join", *verbs]
