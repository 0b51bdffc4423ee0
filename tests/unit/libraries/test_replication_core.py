"""The replication protocol in scripted situations. tests/simulation/test_replication.py has the random ones."""

import pytest

from devtools.replication.steps import Journal, begin, formed, kind_of, raising, read, states, submit
from devtools.replication.world import FAILURE_TIMEOUT, World
from libcpg import BadHandle, BadOperation, Deliver, InvalidParameter, TooBig, TryAgain
from libcpg.replication import CommandFailed, Core, NotApplied, OutcomeUnknown, State, StateLost
from libcpg.replication.protocol import submissions
from libcpg.replication.protocol.wire import HEADER, Kind


@pytest.mark.parametrize("replicas", [1, 2, 3, 9])
def test_commands_are_applied_everywhere_in_submission_order(replicas):
    world = formed(replicas)
    commands = [b"command %d" % number for number in range(20)]
    outcomes = [begin(world, replicas, command) for command in commands]
    assert world.run(5, lambda: all(process.state.data == commands for process in world.processes.values()))
    assert outcomes == [[b"%d" % number] for number in range(1, 21)]


@pytest.mark.extensive
def test_nothing_is_created_without_consent_or_before_all_replicas_are_present():
    world = World(3, machine=Journal, create=False)
    assert states(world) == [State.LOST] * 3
    assert isinstance(submit(world, 1, b"x"), StateLost)
    world.kill(3)
    world.start(2, create=True)
    assert states(world) == [State.WAITING] * 2
    world.start(3)
    assert states(world) == [State.READY] * 3


def test_creation_survives_a_partition_before_anybody_has_the_first_snapshot():
    world = World(3, machine=Journal)
    assert world.run(5, lambda: world[1].core.has_state)
    world.partition({1}, detection=0)
    assert State.READY not in states(world)
    world.partition()
    assert states(world) == [State.READY] * 3


def test_neither_half_of_two_confirms_but_one_restart_loses_nothing():
    world = formed(2)
    submit(world, 1, b"kept")
    world.partition({1})
    assert states(world) == [State.NO_MAJORITY] * 2
    assert [type(submit(world, node, b"x", 1)) for node in (1, 2)] == [NotApplied] * 2
    world.start(1)
    world.partition()
    assert submit(world, 1, b"next") == b"2"


def test_restarted_replica_does_not_help_a_stale_one_to_a_majority():
    world = formed()
    world.partition({3})
    assert submit(world, 1, b"confirmed") == b"1"
    world.partition({1}, detection=0)
    world.start(2, create=True)
    assert states(world) == [State.NO_MAJORITY, State.WAITING, State.WAITING]
    world.partition()
    assert states(world) == [State.READY] * 3
    assert [world[node].state.data for node in world.nodes] == [[b"confirmed"]] * 3


def test_delayed_ballot_is_refused_after_another_promise():
    """Otherwise a candidate could combine the promise of a replica's previous life with later ones."""
    world = formed(5)
    delayed = []
    world.blocked = lambda sender, receiver, data: receiver == 4 and kind_of(data) == Kind.ELECT and not delayed.append(data)
    for _ in range(2):
        world.start(5)
        world.run(0.5)
    first, second = (Deliver(b"group", 1, world[1].pid, data) for data in (delayed[0], delayed[-1]))
    core = world[4].core
    core.handle(first, world.now)
    promised = core._promised
    assert promised < HEADER.unpack_from(second.data)[5]
    core.handle(second, world.now)
    assert core._promised == promised


def ever_lost(world, node, seconds):
    return world.run(seconds, lambda: world[node].core.status.state is State.LOST)


@pytest.mark.extensive
@pytest.mark.parametrize("late_reports", [0, 2])
def test_replica_that_has_not_heard_of_a_recovery_waits(late_reports):
    world = formed()
    submit(world, 1, b"kept")
    sent = []
    world.blocked = lambda sender, receiver, data: (sender, receiver) == (2, 3) and not sent.append(data) and len(sent) > 1
    world.start(2)
    assert world.run(1, world.ready)
    world.start(1)
    assert world.run(1, lambda: world[3].core.status.state is State.WAITING)
    outcomes = begin(world, 3, b"next")
    assert not ever_lost(world, 3, FAILURE_TIMEOUT / 2)
    world[3].inbox += [Deliver(b"group", 2, world[2].pid, sent[0])] * late_reports
    assert not ever_lost(world, 3, 2 * FAILURE_TIMEOUT)
    world.blocked = lambda sender, receiver, data: False
    assert states(world) == [State.READY] * 3
    assert outcomes == [b"2"]


@pytest.mark.extensive
@pytest.mark.parametrize("leader_restarts", [False, True])
def test_state_is_not_lost_while_a_replica_can_still_fetch_it(leader_restarts):
    world = formed()
    submit(world, 1, b"kept")
    world.blocked = lambda sender, receiver, data: kind_of(data) == Kind.CHUNK
    world.start(2)
    assert world.run(1, lambda: world[2].core._transfer)
    world.start(3)
    assert not ever_lost(world, 3, 2 * FAILURE_TIMEOUT)
    if leader_restarts:
        world.start(1)
    world.blocked = lambda sender, receiver, data: False
    assert states(world) == [State.LOST if leader_restarts else State.READY] * 3


@pytest.mark.extensive
def test_real_loss_is_reported_without_waiting_for_a_replica_that_could_not_help():
    world = formed(5)
    world.pause(5, 10)
    for node in (1, 2, 3):
        world.start(node)
    assert ever_lost(world, 4, FAILURE_TIMEOUT * 2 / 3)
    assert not world.run(3, lambda: world[4].core.status.state is not State.LOST)


@pytest.mark.extensive
def test_lost_state_is_reported_until_recovery_is_forced():
    world = formed()
    submit(world, 3, b"survivor")
    history = world[3].core.status.history
    with pytest.raises(BadOperation, match="READY"):
        world[1].core.force_recovery()
    world.start(1, create=True)
    world.start(2, create=True)
    assert states(world) == [State.LOST] * 3
    assert isinstance(submit(world, 3, b"x"), StateLost)
    world[1].core.force_recovery()
    assert states(world) == [State.READY] * 3
    assert submit(world, 1, b"next") == b"2"
    assert world[1].core.status.history not in (0, history)


@pytest.mark.extensive
def test_replica_that_missed_a_forced_recovery_adopts_the_new_history(caplog):
    world = formed()
    world.partition({3})
    submit(world, 1, b"sacrificed")
    world.partition({1}, detection=0)
    world.start(2)
    assert states(world)[1] is State.WAITING
    world[2].core.force_recovery()
    assert submit(world, 2, b"new") == b"1"
    world.partition()
    assert states(world) == [State.READY] * 3
    assert world[1].state.data == [b"new"]
    assert "confirmed commands may be lost" in caplog.text


@pytest.mark.parametrize("stopped", [1, 3], ids=["leader", "follower"])
def test_stopped_replica_does_not_block_the_others_and_catches_up(stopped):
    world = formed()
    epoch = world[2].core.status.epoch
    world.pause(stopped, 10)
    assert submit(world, 2, b"x", 2 * FAILURE_TIMEOUT) == b"1"
    assert (world[2].core.status.epoch > epoch) == (stopped == 1)
    assert world.run(15, lambda: world.ready() and world[stopped].state.data == [b"x"])


def test_timeout_tells_sent_from_unsent_and_neither_is_resent_later():
    world = formed()
    world.blocked = lambda sender, receiver, data: sender == 3
    sent = begin(world, 3, b"sent", 0.3)
    world.run(0.1)
    queued = begin(world, 3, b"queued", 0.1)
    world.run(0.5)
    assert [type(outcome) for outcome in sent + queued] == [OutcomeUnknown, NotApplied]
    world.blocked = lambda *message: False
    assert submit(world, 3, b"later") == b"1"


def test_retried_command_is_applied_once_and_its_result_comes_with_the_snapshot():
    world = formed()
    world.blocked = lambda sender, receiver, data: receiver == 3
    outcomes = [begin(world, 3, command) for command in (b"once", b"bad")]
    for _ in range(30):
        submit(world, 1, b"enough to truncate the log")
    world.disconnect(3, 1)
    world.blocked = lambda *message: False
    assert world.run(5, lambda: all(outcomes))
    assert world[3].core._log.base > 0
    assert world[3].state.data.count(b"once") == 1
    assert outcomes[0] == [b"%d" % (world[3].state.data.index(b"once") + 1)]
    assert isinstance(outcomes[1][0], CommandFailed)


def test_interrupted_transfer_continues_from_the_next_leader():
    world = formed(5)
    submit(world, 1, bytes(2000))
    world.start(5)
    assert world.run(5, lambda: (transfer := world[5].core._transfer) and len(transfer.snapshot) > 500)
    world.kill(1)
    assert world.run(5, lambda: world.ready(2, 3, 4, 5))
    assert world[5].state.data == [bytes(2000)]


@pytest.mark.extensive
def test_memory_is_bounded_while_a_replica_is_away():
    world = formed()
    world.kill(3)
    world.run(6 * FAILURE_TIMEOUT)
    for _ in range(100):
        submit(world, 1, b"x")
    log = world[1].core._log
    assert 0 < log.last - log.base < 10


def test_exception_in_apply_fails_only_that_command():
    world = formed()
    assert "KeyError: 'no such thing'" in str(submit(world, 2, b"bad"))
    assert submit(world, 2, b"good") == b"1"


class Unprintable(Exception):
    def __str__(self):
        raise ValueError


@pytest.mark.parametrize("error", [PermissionError("held"), MemoryError(), RecursionError(), Unprintable()], ids=repr)
def test_any_exception_that_all_replicas_raise_fails_only_that_command(error):
    world = formed()
    for process in world.processes.values():
        process.state.apply = raising(error)
    assert type(error).__name__ in str(submit(world, 2, b"x"))
    assert states(world) == [State.READY] * 3


@pytest.mark.extensive
def test_failing_snapshot_is_logged_and_does_not_stop_the_leader(caplog):
    world = formed()
    world.run(6 * FAILURE_TIMEOUT)
    world[1].state.snapshot = lambda: 1 / 0
    world.start(3)
    assert states(world) == [State.READY, State.READY, State.RECOVERING]
    assert "cannot take a snapshot" in caplog.text


def test_other_replica_list_is_ignored_with_a_warning(caplog):
    world = formed()
    world.nodes = (1, 2, 3, 4)
    world.start(3)
    assert states(world) == [State.READY, State.READY, State.NO_MAJORITY]
    assert "list of replicas differs from [1, 2, 3]" in caplog.text


@pytest.mark.extensive
def test_damaged_messages_change_nothing(caplog, tmp_path):
    world = formed(directory=tmp_path)
    seen = {}
    world.blocked = lambda sender, receiver, data: not seen.setdefault(kind_of(data), (sender, data))
    world.erase(3)
    world.start(3)
    submit(world, 3, b"x")
    read(world, 3)
    assert set(seen) == set(Kind)
    caplog.clear()
    for kind, (sender, data) in seen.items():
        for length in range(len(data) if kind != Kind.CHUNK else HEADER.size + 30):
            for process in world.processes.values():
                process.core.handle(Deliver(b"group", sender, world[sender].pid, data[:length]), world.now)
    assert submit(world, 2, b"y") == b"2"
    assert len(caplog.records) == 2 * len({sender for sender, _ in seen.values()})  # One warning per peer.


@pytest.mark.pure
def test_limits_and_closing(monkeypatch):
    core = Core(Journal(), (1, 7), [1, 2, 3])
    outcomes = []
    for command, error in ((b"", InvalidParameter), ("text", TypeError), (bytes(submissions.COMMAND_LIMIT + 1), TooBig)):
        with pytest.raises(error):
            core.submit(command, outcomes.append)
    monkeypatch.setattr(submissions, "QUEUED_COMMANDS_LIMIT", 1)
    core.submit(b"x", outcomes.append)
    with pytest.raises(submissions.QueueFull):
        core.submit(b"y", outcomes.append)
    core.close()
    assert [type(outcome) for outcome in outcomes] == [NotApplied]
    with pytest.raises(BadHandle):
        core.submit(b"z", outcomes.append)


@pytest.mark.parametrize("replicas", [3, [], [1, 1], [2, 3], [0, 1], range(1, 34), "123"])
def test_invalid_replica_lists_are_rejected(replicas):
    with pytest.raises(InvalidParameter, match="replicas"):
        Core(Journal(), (1, 7), replicas)


def test_bulk_send_keeps_the_messages_that_were_not_accepted():
    sent, answers = [], [2, 1, TryAgain, 2]

    def send(messages):
        if (count := answers.pop(0)) is TryAgain:
            raise TryAgain
        sent.extend(message[-1:] for message in list(messages)[:count])
        return count

    core = formed().processes[1].core
    for body in b"abcde":
        core._post(Kind.REPORT, bytes([body]))
    core._peers.flush(send)
    assert (b"".join(sent), core.congested) == (b"abc", True)
    core._peers.flush(send)
    assert (b"".join(sent), core.congested, core._peers._outbox_bytes) == (b"abcde", False, 0)
