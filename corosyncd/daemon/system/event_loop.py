"""The event loop of the executive and the engines: uvloop if installed, because it uses less CPU time per wake-up.

It is imported before any fork, since importing it takes longer than starting an engine.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

new_event_loop: Callable[[], asyncio.AbstractEventLoop]
try:
    import uvloop
except ImportError:
    new_event_loop = asyncio.new_event_loop
else:
    new_event_loop = uvloop.new_event_loop
