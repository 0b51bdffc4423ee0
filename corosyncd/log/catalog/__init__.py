"""Every event that corosyncd logs, with its subsystem and its text.

The events that the manual names are stable (docs/reference/stability.md). Texts marked as upstream's must not change: monitoring
tools match them.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from corosyncd.log.catalog import daemon, engines, knet, totem
from corosyncd.log.template import Template


class Entry(NamedTuple):
    """An event's subsystem and template. ``subsystem`` is empty for engine events, since each engine logs under its own."""

    subsystem: str
    template: Template


SECTIONS: Final = {
    "MAIN": daemon.MAIN,
    "SERV": daemon.SERV,
    "SYNC": daemon.SYNC,
    "WD": daemon.WD,
    "CFG": daemon.CFG,
    "TOTEM": totem.TOTEM,
    "KNET": knet.KNET,
    "": engines.ENGINES,
}
CATALOG: Final = {name: Entry(subsystem, text) for subsystem, section in SECTIONS.items() for name, text in section.items()}
