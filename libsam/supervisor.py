"""The supervisor process, which forks the application, monitors it and restarts it on failure.

It blocks in a single poll of the command pipe, the child's pidfd, the requests to stop and the quorum connection. It detects the
child's exit through the pidfd, because other processes may hold the pipes open.

Source: sam_overview(3), docs/protocol/client-api.md §7.2.
"""

from __future__ import annotations

import contextlib
import math
import os
import select
import signal
import sys
import time
import traceback
from dataclasses import dataclass
from typing import Final

from coroipc.errors import LibraryError, MessageError
from coroipc.syscalls import pidfd_open, pidfd_send_signal
from libsam.lifeline import Lifeline, StopRequests, Witness, die_of
from libsam.pipes import Command, Message, ProgramEnd, SupervisorEnd, open_pipes
from libsam.policy import LAST_INSTANCE, Settings
from libsam.quorum import QuorumWatch
from libsam.status_keys import FAILED, STATES, StatusKeys
from libsam.supervision import Action, Input, Phase, Supervision, Verdict

KILLED_STATUS: Final = 128
"""Added to the signal number for the exit status of a killed child, as in a shell. The C library exits with 0 instead."""
SUPERVISOR_FAILURE: Final = 70
"""The exit status after an internal error in the supervisor (EX_SOFTWARE)."""

_INPUTS: Final[dict[Command, Input]] = {
    Command.START: Input.START,
    Command.STOP: Input.STOP,
    Command.HEARTBEAT: Input.HEARTBEAT,
    Command.DATA_STORE: Input.SETTING,
    Command.WARN_SIGNAL: Input.SETTING,
    Command.MARK_FAILED: Input.MARK_FAILED,
}


@dataclass(frozen=True, slots=True)
class _Instance:
    """The supervisor's handles for a running instance."""

    pid: int
    pidfd: int
    pipes: SupervisorEnd
    lifeline: Lifeline


class Supervisor:
    """The parent side of ``sam_register``."""

    def __init__(self, settings: Settings, quorum: QuorumWatch | None, record: StatusKeys | None) -> None:
        """``quorum`` and ``record`` are None unless the policy includes QUORUM and CMAP respectively."""
        self._settings = settings
        self._quorum = quorum
        self._status_keys = record
        self.lifeline: Lifeline | None = None
        """In the supervised process, its tie to the supervisor."""

    def register(self) -> ProgramEnd:
        """Fork the application, and again after each failure. Only the children return; the supervisor exits with the last one.

        Raises LibraryError if the first fork fails, and any error from writing the status keys.
        """
        if self._status_keys is not None:
            self._status_keys.register(self._settings)
        # Block signals: if a handler raised between the fork and the try in ``_supervise``, the parent would run the application.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            pipes, instance = self._fork()
            return pipes if instance is None else self._supervise(instance, mask)
        except LibraryError:
            self._remove_status_keys()
            raise
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _supervise(self, instance: _Instance, mask: set[signal.Signals | int]) -> ProgramEnd:
        """Supervise successive instances.

        No exception may propagate in the parent, since the calling code now runs in the child.
        """
        try:
            stops = StopRequests(mask)
            while True:
                signal.pthread_sigmask(signal.SIG_SETMASK, mask | stops.signals)
                verdict, status = self._monitor(instance, stops)
                if verdict != Verdict.RESTART:
                    break
                if self._status_keys is not None:
                    self._status_keys.show(STATES[Phase.STOPPED])
                signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
                pipes, following = self._fork(stops.witness)
                if following is None:
                    stops.close()
                    return pipes
                instance = following
            self._finish(verdict)
            if status - KILLED_STATUS in stops.received:
                die_of(status - KILLED_STATUS)
            os._exit(status)
        except KeyboardInterrupt:
            die_of(signal.SIGINT)
        except BaseException:
            traceback.print_exc()
            with contextlib.suppress(Exception):
                self._finish(Verdict.FAIL)
        os._exit(SUPERVISOR_FAILURE)

    def _fork(self, witness: Witness | None = None) -> tuple[ProgramEnd, _Instance | None]:
        """Fork an instance.

        Return this process's end of the pipes, with the instance's handles in the parent or None in the child.
        """
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError):
                if stream is not None:
                    stream.flush()  # Otherwise both processes would write the buffered output.
        program, supervisor = open_pipes()
        settings = self._settings
        before, pid, lifeline = settings.instance, 0, None
        settings.instance = 0 if before == LAST_INSTANCE else before + 1
        try:
            lifeline = Lifeline()
            pid = os.fork()
            if pid == 0:
                self.lifeline = lifeline
                lifeline.leave_to_supervisor()
                self._await_supervisor(program, supervisor)
                return program, None
            lifeline.tie(pid)
            instance = _Instance(pid, pidfd_open(pid), supervisor, lifeline)
        except OSError as error:
            program.close()
            supervisor.close()
            if lifeline is not None:
                lifeline.close()
            if pid > 0:
                os.waitpid(pid, 0)  # The child exits as soon as it sees the closed pipe.
            settings.instance = before
            raise LibraryError(
                f"sam_register: {error}", "cannot start the child; check the limits on processes and open files"
            ) from error
        program.close()
        if witness is not None:
            witness.take()  # The new instance has not received these signals.
        supervisor.answer()
        return program, instance

    def _await_supervisor(self, program: ProgramEnd, supervisor: SupervisorEnd) -> None:
        """Wait in the child until the supervisor is ready, and exit if it has failed."""
        try:
            supervisor.close()
            admitted = program.admitted()
        except OSError:
            admitted = False
        if not admitted:
            os._exit(SUPERVISOR_FAILURE)

    def _monitor(self, instance: _Instance, stops: StopRequests) -> tuple[Verdict, int]:
        """Monitor an instance until it exits. Return the verdict and its exit status."""
        supervision = Supervision(self._settings, quorate=self._quorum is not None and self._quorum.quorate)
        try:
            while instance.pidfd not in self._wait(instance, supervision, stops):
                self._read_commands(instance, supervision)
                self._pass_on(instance, stops)
                now = time.monotonic()
                if supervision.deadline is not None and now >= supervision.deadline:
                    self._step(instance, supervision, Input.TIMEOUT)
                for quorate in self._quorum.look(now) if self._quorum is not None else ():
                    self._step(instance, supervision, Input.QUORATE if quorate else Input.NOT_QUORATE)
            self._read_commands(
                instance, supervision
            )  # The final messages, such as STOP, determine whether the exit is a failure.
            stops.take()  # A signal to the whole process group may have ended the instance first.
            status = _exit_status(instance.pid)
            return supervision.verdict(is_stopping=stops.explain_exit(status - KILLED_STATUS)), status
        finally:
            os.close(instance.pidfd)
            instance.pipes.close()
            instance.lifeline.close()

    def _pass_on(self, instance: _Instance, stops: StopRequests) -> None:
        """Pass the requests to stop on to the instance. If it had already ended its supervision, obey them alone."""
        numbers = stops.take_with_copies()
        if numbers and not instance.lifeline.is_tied:
            self._finish(Verdict.QUIT)
            die_of(max(numbers))
        for number, has_copy in numbers.items():
            if not (has_copy and _shares_process_group(instance.pid)):
                pidfd_send_signal(instance.pidfd, number)

    def _wait(self, instance: _Instance, supervision: Supervision, stops: StopRequests) -> set[int]:
        """Wait for input or the next deadline, and return the readable descriptors."""
        poll = select.poll()
        poll.register(instance.pidfd, select.POLLIN)
        for descriptor in stops.descriptors:
            poll.register(descriptor, select.POLLIN)
        if not instance.pipes.at_end:
            poll.register(instance.pipes, select.POLLIN)
        deadlines = [supervision.deadline]
        if self._quorum is not None:
            deadlines.append(self._quorum.deadline)
            if self._quorum.connection is not None:
                poll.register(self._quorum.connection, select.POLLIN)
        due = min((deadline for deadline in deadlines if deadline is not None), default=None)
        timeout = None if due is None else math.ceil(max(0.0, due - time.monotonic()) * 1000)
        return {descriptor for descriptor, _ in poll.poll(timeout)}

    def _read_commands(self, instance: _Instance, supervision: Supervision) -> None:
        """Process the pending commands."""
        try:
            for message in instance.pipes.commands():
                self._record_setting(message)
                self._step(instance, supervision, _INPUTS[message.command])
                if self._status_keys is not None:
                    self._status_keys.touch()
        except MessageError:
            self._step(instance, supervision, Input.BREACH)

    def _record_setting(self, message: Message) -> None:
        """Record a changed setting for the next instance to inherit."""
        if message.command == Command.DATA_STORE:
            self._settings.data = message.data
        elif message.command == Command.WARN_SIGNAL:
            self._settings.warn_signal = message.signal

    def _step(self, instance: _Instance, supervision: Supervision, happened: Input) -> None:
        action = supervision.step(happened, time.monotonic())
        if self._status_keys is not None and supervision.phase in STATES:
            # Update the map before replying, so that the caller sees the new state.
            self._status_keys.show(STATES[supervision.phase])
        if action == Action.REPLY:
            instance.pipes.answer()
        elif action == Action.WARN:
            pidfd_send_signal(instance.pidfd, self._settings.warn_signal)
        elif action == Action.KILL:
            pidfd_send_signal(instance.pidfd, signal.SIGKILL)

    def _finish(self, verdict: Verdict) -> None:
        """Remove the status keys or mark them as failed, and disconnect from the daemon."""
        if self._quorum is not None:
            self._quorum.close()
        if verdict == Verdict.QUIT:
            self._remove_status_keys()
        elif self._status_keys is not None:
            self._status_keys.show(FAILED)
            self._status_keys.close()

    def _remove_status_keys(self) -> None:
        """Remove the status keys and close the map connection."""
        if self._status_keys is not None:
            self._status_keys.remove()
            self._status_keys.close()


def _shares_process_group(pid: int) -> bool:
    with contextlib.suppress(ProcessLookupError):
        return os.getpgid(pid) == os.getpgrp()
    return False


def _exit_status(pid: int) -> int:
    """Reap an instance and return its exit status."""
    try:
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    except ChildProcessError:
        return SUPERVISOR_FAILURE  # The application ignores SIGCHLD, so the kernel has discarded the status.
    return status if status >= 0 else KILLED_STATUS - status
