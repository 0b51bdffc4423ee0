"""The state machine that determines which API calls are allowed.

Source: sam_overview(3) and related pages, docs/protocol/client-api.md §7.1.
"""

from __future__ import annotations

from enum import Enum
from typing import Final


class State(Enum):
    """The stage of a process's supervision."""

    NEW = "not initialised"
    INITIALIZED = "initialised, without a supervisor"
    REGISTERED = "supervised, its health unchecked"
    STARTED = "supervised, its health checked"
    FINALIZED = "finalised"


def _same(*states: State) -> dict[State, State]:
    return {state: state for state in states}


_LIVE: Final = (State.INITIALIZED, State.REGISTERED, State.STARTED)

TRANSITIONS: Final[dict[str, dict[State, State]]] = {
    "sam_initialize": {State.NEW: State.INITIALIZED},
    "sam_register": {State.INITIALIZED: State.REGISTERED},
    "sam_start": {State.REGISTERED: State.STARTED},
    "sam_stop": {State.STARTED: State.REGISTERED},
    "sam_hc_send": _same(State.STARTED),
    "sam_hc_callback_register": _same(State.REGISTERED),
    "sam_warn_signal_set": _same(*_LIVE),
    "sam_data_store": _same(*_LIVE),
    "sam_data_restore": _same(*_LIVE),
    "sam_data_getsize": _same(*_LIVE),
    "sam_mark_failed": _same(State.REGISTERED, State.STARTED),
    "sam_finalize": dict.fromkeys(_LIVE, State.FINALIZED),
}
"""The next state, by C function name and current state. A call in any other state raises BadHandle."""
