"""``corosync-cpgtool``: lists the process groups and their members.

Source: corosync-cpgtool(8), docs/protocol/tools.md §5.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from typing import Final

from coroipc.errors import CorosyncError
from corosyncctl.compat.conventions import error_number, failure, parse_options, run
from corosyncctl.compat.escapes import escaped
from libcfg import Cfg
from libcpg import Cpg

USAGE: Final = """\
{} [-d delimiter] [-e] [-n] [-h]

Lists the process groups of the cluster and their members.
options:
\t-d\tone line for each member, with this character between its fields
\t-e\tdo not escape unprintable bytes in group names
\t-n\tprint only the names of the groups
\t-h\tprint this text
"""


def main(arguments: list[str] | None = None) -> int:
    """Run the command. Return 0, or 1 on error."""
    return run(_run, arguments)


def _run(arguments: Sequence[str]) -> int:
    chosen = dict(parse_options(arguments, "hd:ne")[0])
    if "-h" in chosen:
        print(USAGE.format(os.path.basename(sys.argv[0])), end="")
        return 0
    with failure("Could not initialize corosync cpg API error", error_number):
        cpg = Cpg()
    with failure("Could not initialize corosync configuration API error", error_number):
        cfg = Cfg()
    with cpg, cfg:
        delimiter, raw = chosen.get("-d", "")[:1], "-e" in chosen
        with failure("cpg iteration error", error_number):
            if "-n" in chosen:
                _names(cpg, delimiter, raw=raw)
            else:
                _members(cpg, cfg, delimiter, raw=raw)
    return 0


def _shown(group: bytes, *, raw: bool) -> str:
    return group.decode(errors="surrogateescape") if raw else escaped(group)


def _names(cpg: Cpg, delimiter: str, *, raw: bool) -> None:
    for entry in cpg.iterate(names_only=True):
        print(_shown(entry.group, raw=raw), end=delimiter or "\n")
    if delimiter:
        print()


def _members(cpg: Cpg, cfg: Cfg, delimiter: str, *, raw: bool) -> None:
    print(delimiter.join(("GRP_NAME", "PID", "NODEID")) if delimiter else f"Group Name\t{'PID':>10}\t{'Node ID':>10}")
    last = b""
    for entry in cpg.iterate():
        group = _shown(entry.group, raw=raw)
        if delimiter:
            print(group, entry.pid, entry.nodeid, sep=delimiter)
            continue
        if entry.group != last:
            print(group)
            last = entry.group
        try:
            addresses = " ".join(cfg.node_addresses(entry.nodeid))
        except CorosyncError:
            addresses = ""
        print(f"\t\t{entry.pid:10}\t{entry.nodeid:10} ({addresses})")


if __name__ == "__main__":
    sys.exit(main())
