"""Supervised programs with real forks. Each test runs a small program in its own process and checks its output.

Programs wait in ``signal.pause`` or on a pipe; the supervisor's interval is the only clock.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import textwrap

import pytest

pytestmark = pytest.mark.extensive

DEADLINE = 60.0

PRELUDE = """
import os, signal, sys
from libsam import Policy, Sam, supervised

signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job of a shell inherits that it is ignored.

def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\\n").encode())

def hang():
    while True:
        signal.pause()

def notice(number, frame):
    say("signal", number)
"""


def run(program: str) -> tuple[list[str], int]:
    """What a program wrote, and its exit status. It is over when the last process with its output has ended."""
    started = subprocess.Popen(
        [sys.executable, "-c", PRELUDE + textwrap.dedent(program)], stdout=subprocess.PIPE, text=True, start_new_session=True
    )
    try:
        output, _ = started.communicate(timeout=DEADLINE)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(started.pid, signal.SIGKILL)  # Supervisor, instances, and what these left behind.
        started.wait()
    return output.splitlines(), started.returncode


def test_a_hung_program_is_warned_then_killed_then_started_again_with_its_data() -> None:
    lines, status = run("""
        sam = Sam()
        sam.initialize(3000, Policy.RESTART)  # milliseconds in which a busy host lets the handler run
        say("instance", sam.register(), sam.data_restore())
        if sam.data_restore() is None:
            signal.signal(signal.SIGTERM, notice)
            sam.data_store(b"before")
            sam.data_store(b"kept")
            sam.start()
            hang()
        sam.start()
        sam.stop()
        sys.exit(7)
    """)
    assert lines == ["instance 1 None", f"signal {signal.SIGTERM:d}", "instance 2 b'kept'"]
    assert status == 7


def test_forked_worker_cannot_speak_for_the_supervised_process() -> None:
    lines, status = run("""
        from libsam import InheritedConnection
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        if sam.register() == 2:
            sys.exit(7)
        sam.start()
        if os.fork() == 0:
            try:
                sam.hc_send()
            except InheritedConnection:
                say("refused")
            sam.finalize()
            os._exit(0)
        os.wait()
        sys.exit(1)  # Still supervised, so it is restarted.
    """)
    assert (lines, status) == (["refused"], 7)


def test_a_heartbeat_from_a_handler_that_interrupts_stop_does_no_harm() -> None:
    lines, status = run("""
        sam = Sam()
        sam.initialize(10000, Policy.QUIT)
        sam.register()
        signal.signal(signal.SIGUSR1, lambda *_: sam.hc_send())
        reply = sam._program._await_answer

        def interrupted():
            signal.raise_signal(signal.SIGUSR1)
            return reply()

        sam.start()
        sam._program._await_answer = interrupted
        sam.stop()
        sam._program._await_answer = reply
        sam.data_store(b"the supervisor has heard all of it")
        say("well")
    """)
    assert (lines, status) == (["well"], 0)


def test_the_warning_signal_can_be_chosen_before_and_after_registration() -> None:
    lines, _ = run("""
        sam = Sam()
        sam.initialize(1000, Policy.RESTART)
        sam.warn_signal_set(signal.SIGUSR1)
        instance = sam.register()
        signal.signal(signal.SIGUSR1, notice)
        signal.signal(signal.SIGUSR2, notice)
        if instance == 2:
            sam.warn_signal_set(signal.SIGUSR2)
        if instance <= 3:  # The third was told nothing: it inherits.
            sam.start()
            hang()
    """)
    assert lines == [f"signal {number:d}" for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGUSR2)]


def test_a_program_that_stops_at_the_warning_ends_as_it_likes() -> None:
    lines, status = run("""
        def leave(number, frame):
            sam.stop()
            sys.exit(3)

        sam = Sam()
        sam.initialize(100, Policy.RESTART)
        say("instance", sam.register())
        signal.signal(signal.SIGTERM, leave)
        sam.start()
        hang()
    """)
    assert (lines, status) == (["instance 1"], 3)


def test_a_program_that_ends_while_it_is_checked_has_failed_and_starts_again() -> None:
    lines, status = run("""
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        instance = sam.register()
        say("instance", instance)
        sam.start()
        if instance == 1:
            os._exit(5)
        if instance == 2:
            os.kill(os.getpid(), signal.SIGKILL)
        sam.finalize()
        os._exit(6)
    """)
    assert (lines, status) == (["instance 1", "instance 2", "instance 3"], 6)


def test_with_the_policy_quit_the_status_of_the_failed_program_is_passed_on() -> None:
    program = """
        sam = Sam()
        sam.initialize(0, Policy.QUIT)
        say("instance", sam.register())
        sam.start()
    """
    assert run(program + "    os._exit(5)") == (["instance 1"], 5)
    assert run(program + "    os.kill(os.getpid(), signal.SIGABRT)") == (["instance 1"], 128 + signal.SIGABRT)


def test_a_program_that_was_never_started_just_ends() -> None:
    lines, status = run("""
        sam = Sam()
        sam.initialize(100, Policy.RESTART)
        say("instance", sam.register())
        sys.exit(4)
    """)
    assert (lines, status) == (["instance 1"], 4)


def test_processes_that_the_program_leaves_behind_do_not_hide_its_end() -> None:
    lines, status = run("""
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        instance = sam.register()
        say("instance", instance)
        sam.start()
        if instance == 1:
            left_behind = os.fork()
            if left_behind == 0:
                hang()  # And has the pipes open.
            sam.data_store(str(left_behind).encode())
            os._exit(1)
        os.kill(int(sam.data_restore()), signal.SIGKILL)
        sam.finalize()
    """)
    assert (lines, status) == (["instance 1", "instance 2"], 0)


def test_the_program_s_own_end_of_its_pipes_does_not_look_like_its_death() -> None:
    lines, status = run("""
        sam = Sam()
        sam.initialize(100, Policy.RESTART)
        instance = sam.register()
        say("instance", instance)
        signal.signal(signal.SIGTERM, notice)
        sam.start()
        if instance == 1:
            os.closerange(3, 64)  # As one who becomes a daemon does it.
            hang()
        sam.finalize()
    """)
    assert lines == ["instance 1", f"signal {signal.SIGTERM:d}", "instance 2"]
    assert status == 0


def test_a_program_that_sends_invalid_commands_is_killed() -> None:
    lines, status = run("""
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        instance = sam.register()
        say("instance", instance)
        sam.start()
        if instance == 1:
            os.write(sam._program._commands, bytes([255] * 99))
            hang()
        sam.finalize()
    """)
    assert (lines, status) == (["instance 1", "instance 2"], 0)


def test_a_callback_that_says_no_is_followed_by_warning_and_kill() -> None:
    lines, status = run("""
        def check():
            say("asked")
            return instance > 1

        sam = Sam()
        sam.initialize(400, Policy.RESTART)
        instance = sam.register()
        signal.signal(signal.SIGTERM, notice)
        sam.hc_callback_register(check)
        sam.start()
        if instance == 1:
            hang()
        sam.finalize()
    """)
    assert (sorted(lines), status) == (["asked", f"signal {signal.SIGTERM:d}"], 0)


def test_fork_duplicates_no_output_or_exit_handler() -> None:
    lines, status = run("""
        import atexit
        atexit.register(say, "exit handler")
        print("buffered")
        try:
            with supervised(0, Policy.RESTART) as sam:
                pass
        finally:
            say("finally")
    """)
    assert (lines, status) == (["buffered", "finally", "exit handler"], 0)


def test_an_exception_that_leaves_the_block_and_ends_the_program_is_a_failure() -> None:
    lines, status = run("""
        sys.stderr = open(os.devnull, "w")

        @supervised(0, Policy.RESTART)
        def main(sam):
            tries = sam.data_getsize()
            say("try", tries)
            sam.data_store(b"x" * (tries + 1))
            if tries < 2:
                raise RuntimeError("again")
            return 9

        sys.exit(main())
    """)
    assert (lines, status) == (["try 0", "try 1", "try 2"], 9)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGKILL, signal.SIGUSR1])
@pytest.mark.parametrize("instance", [1, 2])
def test_a_program_ends_with_its_supervisor_and_is_not_restarted(number, instance) -> None:
    lines, status = run(f"""
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        try:
            say("instance", instance := sam.register())
        except KeyboardInterrupt:
            say("the supervisor runs the program")
        sam.start()
        if instance < {instance}:
            os._exit(1)
        os.kill(os.getppid(), {number:d})
        hang()
    """)
    assert (lines, status) == (["instance 1", "instance 2"][:instance], -number)


def test_a_supervisor_that_is_asked_to_stop_waits_for_the_program_s_cleanup() -> None:
    lines, status = run("""
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        sam.register()
        sam.start()
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        os.kill(os.getppid(), signal.SIGTERM)
        signal.sigwait({signal.SIGTERM})
        sam.data_store(b"the supervisor still replies")
        say("cleaned up")
        sys.exit(3)
    """)
    assert (lines, status) == (["cleaned up"], 3)


def test_a_supervisor_that_is_asked_to_stop_also_waits_for_the_cleanup_after_the_block() -> None:
    lines, status = run("""
        import select
        from coroipc.syscalls import pidfd_open

        with supervised(0, Policy.RESTART):
            supervisor = pidfd_open(os.getppid())
            signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
            os.kill(os.getppid(), signal.SIGTERM)
            signal.sigwait({signal.SIGTERM})
        say("alone" if select.select([supervisor], [], [], 0.5)[0] else "awaited")
        sys.exit(3)
    """)
    assert (lines, status) == (["awaited"], 3)


@pytest.mark.parametrize(("signals", "expected"), [("HUP", ([1, 2], 0)), ("TERM HUP", ([1], 1))])
def test_a_program_that_reloads_on_sighup_is_still_restarted_after_a_crash(signals, expected) -> None:
    lines, status = run(f"""
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
        with supervised(0, Policy.RESTART) as sam:
            say(instance := int(sam.data_restore() or 1))
            if instance == 1:
                sam.data_store(b"2")
                for number in (signal.Signals["SIG" + name] for name in "{signals}".split()):
                    signal.pthread_sigmask(signal.SIG_BLOCK, [number])
                    os.kill(os.getppid(), number)
                    signal.sigwait([number])
                os._exit(1)
    """)
    assert (list(map(int, lines)), status) == expected


def test_a_signal_to_all_processes_reaches_the_program_once() -> None:
    lines, _ = run("""
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        sam.register()
        sam.start()
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM})
        os.kill(os.getppid(), signal.SIGSTOP)  # A second signal would otherwise merge with the first.
        os.killpg(0, signal.SIGTERM)
        signal.sigwait({signal.SIGTERM})
        os.kill(os.getppid(), signal.SIGCONT)
        sam.data_store(b"the supervisor takes its signals after this reply")
        sam.data_store(b"and before this one")
        say("pending:", *signal.sigpending())
    """)
    assert lines == ["pending:"]


CHILDREN = 'map(int, open(f"/proc/{os.getppid()}/task/{os.getppid()}/children").read().split())'


@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT", "SIGHUP"])
def test_a_signal_that_ended_an_earlier_instance_does_not_hide_the_next(name) -> None:
    lines, status = run(f"""
        signal.signal(signal.{name}, signal.SIG_DFL)
        with supervised(0, Policy.RESTART) as sam:
            if sam.data_restore() is None:
                sam.data_store(b"restarted")  # The supervisor has forked its witness before it replies.
                for pid in sorted({CHILDREN}, key=lambda pid: pid == os.getpid()):
                    os.kill(pid, signal.{name})
                hang()
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.{name}])
            os.kill(os.getppid(), signal.{name})
            say(signal.sigtimedwait([signal.{name}], 10) is not None)
    """)
    assert (lines, status) == (["True"], 0)


@pytest.mark.extensive
def test_a_signal_that_the_program_survived_does_not_hide_the_next() -> None:
    lines, status = run(f"""
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
        with supervised(0, Policy.RESTART) as sam:
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
            sam.data_store(b"the supervisor has forked its witness")
            (witness,) = set({CHILDREN}) - {{os.getpid()}}
            os.kill(witness, signal.SIGHUP)
            os.kill(os.getpid(), signal.SIGHUP)
            signal.sigwait([signal.SIGHUP])
            for _ in range(1000):  # Each reply shows a turn of the supervisor's loop.
                sam.data_store(b"")
                if "ShdPnd:\\t0000000000000000" in open(f"/proc/{{witness}}/status").read():
                    break
            sam.data_store(b"")
            sam.data_store(b"")
            os.kill(os.getppid(), signal.SIGHUP)
            say(signal.sigtimedwait([signal.SIGHUP], 10) is not None)
    """)
    assert (lines, status) == (["True"], 0)


def test_a_handler_from_before_the_registration_runs_only_in_the_program() -> None:
    lines, status = run("""
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        sam.register()
        sam.start()
        try:
            os.kill(os.getppid(), signal.SIGTERM)
            hang()
        finally:
            sam.data_store(b"the supervisor still replies")
            say("cleaned up")
    """)
    assert (lines, status) == (["cleaned up"], 3)


def test_ctrl_c_reaches_the_program_once() -> None:
    lines, _ = run("""
        import fcntl, termios
        keyboard, terminal = os.openpty()
        fcntl.ioctl(terminal, termios.TIOCSCTTY, 0)
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        sam.register()
        sam.start()
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM})
        os.kill(os.getppid(), signal.SIGSTOP)  # A second signal would otherwise merge with the first.
        os.write(keyboard, b"\\x03")
        signal.sigwait({signal.SIGINT})
        os.kill(os.getppid(), signal.SIGTERM)
        os.kill(os.getppid(), signal.SIGCONT)
        say(signal.sigwait({signal.SIGINT, signal.SIGTERM}).name, *signal.sigpending())
    """)
    assert lines == ["SIGTERM"]


def test_a_program_that_executes_another_still_ends_with_its_supervisor() -> None:
    lines, status = run("""
        sam = Sam()
        sam.initialize(0, Policy.QUIT)
        sam.register()
        os.execv("/bin/sh", ["sh", "-c", "echo executed; kill -KILL $PPID; exec sleep 1000"])
    """)
    assert (lines, status) == (["executed"], -signal.SIGKILL)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_finalized_program_outlives_its_supervisor(number) -> None:
    lines, status = run(f"""
        import select
        from coroipc.syscalls import pidfd_open

        with supervised(0, Policy.RESTART):
            supervisor = pidfd_open(os.getppid())
        os.kill(os.getppid(), {number:d})
        select.select([supervisor], [], [])
        say("alone")
    """)
    assert (lines, status) == (["alone"], -number)


def test_a_program_that_cannot_be_watched_does_not_run() -> None:
    lines, status = run("""
        from coroipc.errors import LibraryError
        from libsam import supervisor

        def too_many(pid):
            raise OSError(24, "too many open files")

        supervisor.pidfd_open = too_many
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        try:
            say("instance", sam.register())
        except LibraryError:
            say("refused", sam.state.name)
    """)
    assert (lines, status) == (["refused INITIALIZED"], 0)


def test_the_program_gets_its_signals_as_before_the_fork() -> None:
    lines, _ = run("""
        sam = Sam()
        sam.initialize(0, Policy.RESTART)
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})
        instance = sam.register()
        say("blocked", *map(int, signal.pthread_sigmask(signal.SIG_BLOCK, ())))
        sam.start()
        if instance == 1:
            os._exit(1)
        sam.finalize()
    """)
    assert lines == [f"blocked {signal.SIGUSR1:d}"] * 2


FAKE_MAP = """
import libsam.api

class Map:
    def __init__(self, **unused):
        self.null = open(os.devnull)

    def fileno(self):
        return self.null.fileno()

    def set(self, key, value, kind):
        say("set", *key.rsplit(".", 1)[1:], value) if key.endswith("state") else None
        assert key.split(".")[2] == str(os.getpid()), "only the supervisor writes"

    def delete(self, key):
        say("delete", key.rsplit(".", 1)[1])

    def close(self):
        pass

libsam.api.Cmap = Map
"""


def test_a_program_that_cannot_be_forked_leaves_nothing_in_the_map() -> None:
    lines, _ = run(
        FAKE_MAP
        + textwrap.dedent("""
        from coroipc.errors import LibraryError

        def no_more():
            raise OSError(11, "no more processes")

        os.fork = no_more
        sam = Sam()
        sam.initialize(0, Policy.RESTART | Policy.CMAP)
        try:
            sam.register()
        except LibraryError:
            say("refused")
    """)
    )
    deleted = [f"delete {name}" for name in ("recovery", "poll_period", "last_updated", "state")]
    assert lines == ["set state stopped", *deleted, "refused"]


def test_a_program_marked_failed_is_killed_without_warning_and_stays_in_the_map() -> None:
    lines, status = run(
        FAKE_MAP
        + textwrap.dedent("""
        sam = Sam()
        sam.initialize(0, Policy.RESTART | Policy.CMAP)
        say("instance", sam.register())
        signal.signal(signal.SIGTERM, notice)
        sam.start()
        sam.mark_failed()
        hang()
    """)
    )
    assert lines == ["set state stopped", "instance 1", "set state running", "set state failed"]
    assert status == 128 + signal.SIGKILL


def test_the_map_follows_a_program_from_start_to_stop_and_forgets_it_at_its_end() -> None:
    lines, status = run(
        FAKE_MAP
        + textwrap.dedent("""
        sam = Sam()
        sam.initialize(0, Policy.RESTART | Policy.CMAP)
        instance = sam.register()
        say("instance", instance)
        sam.start()
        if instance == 1:
            os._exit(1)
        sam.stop()
    """)
    )
    second = ["set state stopped", "instance 2", "set state running", "set state stopped"]
    deleted = [f"delete {name}" for name in ("recovery", "poll_period", "last_updated", "state")]
    assert lines == ["set state stopped", "instance 1", "set state running", *second, *deleted]
    assert status == 0


def test_every_heartbeat_reaches_the_supervisor() -> None:
    lines, status = run(
        FAKE_MAP
        + textwrap.dedent("""
        Map.set = lambda self, key, value, kind: say("set", key.rsplit(".", 1)[1])
        with supervised(0, Policy.QUIT | Policy.CMAP) as sam:
            for _ in range(5):
                sam.hc_send()
    """)
    )
    start, heartbeats, stop = 1, 5, 1
    assert lines.count("set last_updated") == 1 + start + heartbeats + stop
    assert status == 0
