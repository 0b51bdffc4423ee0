"""Lets a command finish its work after its terminal or its pipe has gone."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, TextIO


class _Output:
    """A stream that discards its text once a write has failed."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        try:
            self._stream.write(text)
            self._stream.flush()
        except OSError:
            with open(os.devnull, "wb") as sink:  # Otherwise the flush at exit would fail too.
                os.dup2(sink.fileno(), self._stream.fileno())
        return len(text)


@contextmanager
def outliving_terminal() -> Iterator[None]:
    """Ignore a hang-up and failed output. Moving a floating address, for example, can cut the command's own connection."""
    streams = sys.stdout, sys.stderr
    # A child would inherit SIG_IGN.
    handlers = {number: signal.signal(number, lambda _number, _frame: None) for number in (signal.SIGHUP, signal.SIGPIPE)}
    sys.stdout, sys.stderr = map(_Output, streams)
    try:
        yield
    finally:
        sys.stdout, sys.stderr = streams
        for number, handler in handlers.items():
            signal.signal(number, handler)
