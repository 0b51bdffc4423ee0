"""What a program and its supervisor say to each other, over two pipes.

The supervisor answers all commands but heartbeats and marks of failure with one byte, exactly once. One answer comes unasked,
when the supervisor is ready for the program. Both ends are this library, so that the layout is its own affair.

Source: docs/protocol/client-api.md §7.2, docs/protocol/services.md §7.
"""

from __future__ import annotations

import contextlib
import os
import struct
from enum import IntEnum
from typing import Final, NamedTuple

from coroipc.errors import Busy, LibraryError, MessageError
from libsam.policy import DATA_LIMIT

READ_SIZE: Final = 1 << 20
"""Bytes of one read: more than the pipe holds, so that one read empties it."""


class Command(IntEnum):
    """What a program says."""

    START = 0
    STOP = 1
    HEARTBEAT = 2
    DATA_STORE = 3
    WARN_SIGNAL = 4
    MARK_FAILED = 5


UNANSWERED: Final = frozenset({Command.HEARTBEAT, Command.MARK_FAILED})

_HEAD: Final = struct.Struct("=Biq")
"""The command, the signal's number, and the length of the data, which follow."""
_NO_DATA: Final = -1
"""The length where there are none."""
_ANSWER: Final = b"\0"


class Message(NamedTuple):
    """A command with what belongs to it."""

    command: Command
    data: bytes | None = None
    """DATA_STORE: what to keep; None: nothing any more."""
    signal: int = 0
    """WARN_SIGNAL: the signal's number."""

    def encode(self) -> bytes:
        """The bytes on the pipe."""
        length = _NO_DATA if self.data is None else len(self.data)
        return _HEAD.pack(self.command, self.signal, length) + (self.data or b"")


class Reader:
    """Puts commands together from what the reads of a pipe return."""

    def __init__(self) -> None:
        """Nothing is read yet."""
        self._buffer = bytearray()

    def feed(self, received: bytes) -> list[Message]:
        """The commands that are whole now. Raises MessageError for what is no command or too long."""
        self._buffer += received
        messages = []
        while len(self._buffer) >= _HEAD.size:
            command, signal, length = _HEAD.unpack_from(self._buffer)
            if command not in tuple(Command) or not _NO_DATA <= length <= DATA_LIMIT:
                raise MessageError(f"command {command} of a supervised program, with {length} bytes")
            end = _HEAD.size + max(length, 0)
            if len(self._buffer) < end:
                break
            data = None if length == _NO_DATA else bytes(self._buffer[_HEAD.size : end])
            del self._buffer[:end]
            messages.append(Message(Command(command), data, signal))
        return messages


class ProgramEnd:
    """The program's ends of the two pipes, which stay open as long as it lives."""

    def __init__(self, commands: int, replies: int) -> None:
        """``commands`` is written, ``replies`` read; both descriptors belong to this object."""
        self._commands = commands
        self._replies = replies
        self._answered: Command | None = None
        self._broken = False

    def admitted(self) -> bool:
        """Wait for the first answer, which nothing has asked for: the supervisor is ready. False: there will be none."""
        try:
            self._await_answer()
        except OSError:
            return False
        return True

    def tell(self, message: Message) -> None:
        """Send a command and take its answer, if it has one.

        A handler of a signal may call this in the middle of another call: what has no answer passes, unless data are on their
        way; the rest is Busy. Raises LibraryError (no supervisor, or an exception broke off an earlier call), Busy.
        """
        if message.command not in UNANSWERED or self._answered == Command.DATA_STORE:
            self.check_idle(message.command)
        try:
            if message.command in UNANSWERED:
                self._write(message.encode())
            else:
                self._exchange(message)
        except OSError as error:
            raise LibraryError(f"the supervisor has exited: {error}") from error

    def check_idle(self, command: Command) -> None:
        """Raise Busy in the middle of a call that waits for its answer, LibraryError after one that was broken off."""
        if self._broken:
            raise LibraryError(f"{command.name}: an exception interrupted an earlier call")
        if self._answered is not None:
            raise Busy(f"{command.name} in the middle of {self._answered.name}")

    def close(self) -> None:
        """Close both, which only the supervisor does with its copies."""
        os.close(self._commands)
        os.close(self._replies)

    def _exchange(self, message: Message) -> None:
        self._answered = message.command
        try:
            self._write(message.encode())
            self._await_answer()
        except BaseException:
            self._broken = True  # Half a command, or an answer, may still be on its way.
            raise
        finally:
            self._answered = None

    def _write(self, encoded: bytes) -> None:
        rest = memoryview(encoded)
        while rest:
            rest = rest[os.write(self._commands, rest) :]

    def _await_answer(self) -> None:
        if not os.read(self._replies, len(_ANSWER)):
            raise BrokenPipeError("end of the pipe")


class SupervisorEnd:
    """The supervisor's ends of the two pipes."""

    def __init__(self, commands: int, replies: int) -> None:
        """``commands`` is read, ``replies`` written; both descriptors belong to this object."""
        os.set_blocking(commands, False)
        self._commands = commands
        self._replies = replies
        self._reader = Reader()
        self.at_end = False
        """Whether the program has closed its side; no command can come any more."""

    def fileno(self) -> int:
        """The descriptor that is readable when commands wait."""
        return self._commands

    def commands(self) -> list[Message]:
        """The commands that wait. Raises MessageError for what is none."""
        try:
            received = os.read(self._commands, READ_SIZE)
        except BlockingIOError:
            return []
        self.at_end = not received
        return self._reader.feed(received)

    def answer(self) -> None:
        """Answer a command; nobody hears it where the program has gone."""
        with contextlib.suppress(BrokenPipeError):
            os.write(self._replies, _ANSWER)

    def close(self) -> None:
        """Close both."""
        os.close(self._commands)
        os.close(self._replies)


def open_pipes() -> tuple[ProgramEnd, SupervisorEnd]:
    """Both ends, of which each process keeps one. Raises LibraryError."""
    try:
        read_commands, write_commands = os.pipe()
        try:
            read_replies, write_replies = os.pipe()
        except OSError:
            os.close(read_commands)
            os.close(write_commands)
            raise
    except OSError as error:
        raise LibraryError(f"sam_register: {error}") from error
    return ProgramEnd(write_commands, read_replies), SupervisorEnd(read_commands, write_replies)
