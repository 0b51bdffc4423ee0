"""Replicas with equal logs keep serving, and report it if their results differ."""

from itertools import count
from unittest.mock import patch

import pytest

from devtools.replication.previous import previous
from devtools.replication.programs import PROGRAMS, STABLE, VARYING, PickledNumber, PickledRecords, PlainJson
from devtools.replication.steps import data, formed, kind_of, raising, read, restart, states, submit, watch_stops
from devtools.replication.world import FAILURE_TIMEOUT, World
from libcpg.replication import CommandFailed, State, Status
from libcpg.replication.protocol.transfer import Sizes
from libcpg.replication.protocol.wire import Kind


class Service(World):
    """Runs a program, and remembers the jobs that were confirmed."""

    def __init__(self, program, directory=None, replicas=3, **options):
        processes = count()
        super().__init__(replicas, machine=lambda: program(next(processes)), directory=directory, sizes=Sizes(), **options)
        if self.strict and not self.old:  # Only in a service without the strict mark, as 1.3.0 left it, are bytes compared.
            self.old = set(self.nodes)
            with patch.object(previous().protocol.log.Log, "make_strict"):
                restart(self, self.nodes, create=True)
                assert self.run(5, self.ready)
            self.old = set()
            restart(self, self.nodes)
        self.jobs = []
        self.add_job(1)

    def add_job(self, node):
        self.jobs.append(b"job %d" % len(self.jobs))
        assert isinstance(submit(self, node, self.jobs[-1]), (bytes, CommandFailed))
        self.run(0.05)

    def redeploy(self, node, end=World.stop):
        if node in self.processes:
            end(self, node)
        self.old.discard(node)
        self.start(node)

    def make_lenient(self, node):
        self.strict = False
        self.redeploy(node)

    def check_all_serve(self):
        for node in self.nodes:
            self.add_job(node)
        assert self.ready()
        assert data(self) == [self.jobs] * len(self.nodes)


def differing_results(world):
    return [world[node].core.status.differing_results for node in world.nodes]


@pytest.mark.extensive
@pytest.mark.parametrize("program", PROGRAMS)
@pytest.mark.parametrize("end", [World.stop, World.kill, None], ids=["closed", "killed", "in memory"])
def test_program_serves_through_a_rolling_restart(program, end, tmp_path, caplog):
    service = Service(program, tmp_path if end else None)
    for node in (3, 2, 1):
        service.redeploy(node, end or World.kill)
        service.check_all_serve()
    assert "ignoring" not in caplog.text
    if end is World.stop or program in STABLE:
        assert ("different results" in caplog.text) == (program in VARYING)


@pytest.mark.extensive
@pytest.mark.parametrize("program", PROGRAMS)
@pytest.mark.parametrize("replicas", [1, 3])
def test_power_failure_needs_at_most_the_step_that_the_error_names(program, replicas, tmp_path, caplog):
    service = Service(program, tmp_path, replicas)
    for process in service.processes.values():  # A compaction, after which the process continues without a restore.
        process.storage.write(process.core._final_record())
    for _ in range(4):
        service.add_job(1)
    if replicas > 1:
        service.kill(1)  # The replica on which the recovery is forced lacks a job.
        service.add_job(2)
    restart(service, service.nodes)
    if program in VARYING:
        assert states(service) == [State.DIVERGED] * replicas
        assert "call force_recovery() on one replica while all are running" in caplog.text
        service[1].core.force_recovery()
        assert service.run(1, service.ready)
    service.check_all_serve()


@pytest.mark.extensive
def test_different_results_are_logged_once_and_shown_until_the_state_is_fetched(caplog):
    world = formed()
    world[3].state.apply = lambda command: b"other"
    for _ in range(3):
        submit(world, 1, b"x")
    assert (states(world), differing_results(world)) == ([State.READY] * 3, [(3,), (3,), (1, 2)])
    assert sorted(each.args for each in caplog.records if each.levelname == "ERROR") == [(1, 3), (1, 3), (2, 3), (2, 3)]
    world.start(3)
    assert (states(world), differing_results(world)) == ([State.READY] * 3, [()] * 3)


@pytest.mark.parametrize(("error", "nodes"), [(MemoryError(), (1, 2, 3)), (PermissionError("not your job"), (3,))])
def test_exception_that_is_not_due_to_one_host_stops_no_replica(error, nodes):
    world = formed()
    for node in nodes:
        world[node].state.apply = raising(error)
    assert isinstance(submit(world, 3, b"x"), CommandFailed)
    assert states(world) == [State.READY] * 3


@pytest.mark.extensive
def test_replica_with_other_results_is_neither_trusted_nor_blamed_before_its_first_report(tmp_path, caplog):
    service = Service(PickledNumber, tmp_path)
    service.blocked = lambda sender, receiver, data: receiver == 2 and kind_of(data) == Kind.REPORT
    service.redeploy(2)
    epoch = service[2].storage.epoch
    service.run(FAILURE_TIMEOUT)
    assert (service[2].core.status.state, service[2].storage.epoch) == (State.NO_MAJORITY, epoch)
    service.blocked = lambda sender, receiver, data: False
    assert read(service, 2) == b""
    assert "ignoring" not in caplog.text


@pytest.mark.extensive
def test_strictness_can_be_changed_in_a_rolling_restart(tmp_path):
    service = Service(PlainJson, tmp_path, strict=True)
    for service.strict in (False, True):
        for node in service.nodes:
            service.redeploy(node)
            service.check_all_serve()
        assert all(service[node].core._log.chains_entries for node in service.nodes)


@pytest.mark.extensive
@pytest.mark.parametrize("order", [(1, 2, 3), (3, 2, 1)], ids=["leader first", "leader last"])
@pytest.mark.parametrize("end", [World.stop, World.kill])
@pytest.mark.parametrize("program", [PickledNumber, PickledRecords, PlainJson])
def test_program_serves_through_a_rolling_upgrade(program, end, order, tmp_path):
    service = Service(program, tmp_path, old=order)
    for node in order:
        service.redeploy(node, end)
        service.check_all_serve()


@pytest.mark.extensive
def test_lenient_replica_waits_while_strict_ones_ignore_it(tmp_path):
    service = Service(PickledRecords, tmp_path, strict=True)
    stopped = watch_stops(service)
    service.make_lenient(3)
    service.add_job(1)
    assert states(service) == [State.READY, State.READY, State.DIVERGED]
    service.add_job(1)
    service.make_lenient(2)
    service.add_job(2)
    service.make_lenient(1)
    assert read(service, 1) == b""
    service.check_all_serve()
    assert stopped.keys() <= {1}


@pytest.mark.extensive
def test_leniency_resumes_a_service_that_its_results_had_stopped(tmp_path):
    service = Service(PickledRecords, tmp_path, strict=True)
    watch_stops(service)
    for node in (3, 2):
        service.stop(node)
        service.start(node)
        service.add_job(1)
        service.run(FAILURE_TIMEOUT)
    assert states(service) == [State.DIVERGED] * 2
    for node in service.nodes:
        service.make_lenient(node)
    service.check_all_serve()


def test_the_status_still_unpacks_into_five_items():
    status = Status(State.READY, 1, True, 2, 3)
    status.differing_results = (2,)
    assert tuple(status) == (State.READY, 1, True, 2, 3)
    assert repr(status).endswith("history=3, differing_results=(2,))")


def test_a_command_that_fails_differently_on_another_python_stops_nobody():
    service = Service(PlainJson)
    for node, error in zip(service.nodes, (ValueError(), ValueError(), RecursionError()), strict=True):
        service[node].state.apply = raising(error)
    service.add_job(1)
    service.run(FAILURE_TIMEOUT)
    assert states(service) == [State.READY] * 3


@pytest.mark.extensive
def test_a_lenient_majority_resumes_while_a_strict_replica_is_still_down(tmp_path):
    service = Service(PickledRecords, tmp_path, 5, strict=True)
    service.stop(5)
    for node in (1, 2, 3, 4):
        service.make_lenient(node)
        service.run(1.5)
    service.add_job(1)
    service.make_lenient(4)
    service.run(1.5)
    for stopped in ((), (4,), (), (1, 2, 3)):
        service.add_job(1)
        for node in stopped:
            service.stop(node)
    for node in (1, 2, 4):
        service.start(node)
    service.run(1.5)
    assert {each.core.status.state for each in service.processes.values()} == {State.READY}


@pytest.mark.extensive
def test_a_replica_that_waits_for_all_others_says_so(tmp_path, caplog):
    service = Service(PickledRecords, tmp_path, strict=True)
    watch_stops(service)
    service.stop(3)
    service.start(3)
    for _ in range(4):
        service.run(1.5)
        service.add_job(1)
    service.stop(2)
    for node in (1, 3):
        service.make_lenient(node)
    service.run(1.5)
    assert caplog.text.count("start all replicas") == 1
    service.make_lenient(2)
    service.check_all_serve()
