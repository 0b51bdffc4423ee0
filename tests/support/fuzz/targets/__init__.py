"""The fuzz targets, one per module, ranging from a single frame to a whole engine."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from tests.support.fuzz.target import Target
from tests.support.fuzz.targets.assembly import AssemblyTarget
from tests.support.fuzz.targets.configuration import ConfigurationTarget
from tests.support.fuzz.targets.connections import ConnectionsTarget
from tests.support.fuzz.targets.engine_messages import EngineMessagesTarget
from tests.support.fuzz.targets.executive import ExecutiveTarget
from tests.support.fuzz.targets.files import FilesTarget
from tests.support.fuzz.targets.frames import FramesTarget
from tests.support.fuzz.targets.keys import KeysTarget
from tests.support.fuzz.targets.knet import KnetTarget
from tests.support.fuzz.targets.libraries import LibrariesTarget
from tests.support.fuzz.targets.link import LinkTarget
from tests.support.fuzz.targets.link_memory import LinkMemoryTarget
from tests.support.fuzz.targets.log_records import LogRecordsTarget
from tests.support.fuzz.targets.requests import RequestsTarget
from tests.support.fuzz.targets.ring import RingTarget
from tests.support.fuzz.targets.ring_messages import RingMessagesTarget
from tests.support.fuzz.targets.rings import RingsTarget
from tests.support.fuzz.targets.stored import StoredTarget

TARGETS: Final[dict[str, Callable[[], Target]]] = {
    "frames": FramesTarget,
    "knet": KnetTarget,
    "assembly": AssemblyTarget,
    "ring": RingTarget,
    "ring messages": RingMessagesTarget,
    "executive": ExecutiveTarget,
    "engine messages": EngineMessagesTarget,
    "requests": RequestsTarget,
    "keys": KeysTarget,
    "link": LinkTarget,
    "link memory": LinkMemoryTarget,
    "rings": RingsTarget,
    "connections": ConnectionsTarget,
    "files": FilesTarget,
    "libraries": LibrariesTarget,
    "stored": StoredTarget,
    "configuration": ConfigurationTarget,
    "log records": LogRecordsTarget,
}
"""The targets by name."""
SHARES: Final[dict[str, int]] = {
    "frames": 320,
    "knet": 30,
    "assembly": 80,
    "ring": 60,
    "ring messages": 15,
    "executive": 5,
    "engine messages": 5,
    "requests": 15,
    "keys": 8,
    "link": 212,
    "link memory": 30,
    "rings": 50,
    "connections": 10,
    "files": 12,
    "libraries": 100,
    "stored": 8,
    "configuration": 10,
    "log records": 30,
}
"""Each target's share per thousand inputs. Slower targets get fewer."""
