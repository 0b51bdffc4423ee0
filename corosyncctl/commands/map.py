"""``corosyncctl map``: the configuration map and the statistics."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from coroipc.errors import AccessDenied, NotExist
from corosyncctl.compat.cmapctl import TYPE_NAMES, TYPES, parse_value
from corosyncctl.tool import FAILURE, Failed, as_text, printable
from libcmap import Cmap, Map, Track, Value, ValueType

SIGNS: Final = {Track.ADD: "+", Track.MODIFY: "~", Track.DELETE: "-"}
_SETTINGS: Final = ("nodelist.", "quorum.", "totem.")


def add_map(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``map``."""
    parser.add_argument("--json", action="store_true", help="print JSON (with watch, one object per line)")
    parser.add_argument("--statistics", action="store_true", help="use the statistics map instead of the configuration map")
    actions = parser.add_subparsers(metavar="ACTION", required=True)
    listing = actions.add_parser("list", help="list the keys under a prefix, with their values")
    listing.add_argument("prefix", nargs="?", default="")
    listing.set_defaults(run=list_keys)
    get = actions.add_parser("get", help="print the value of a key")
    get.add_argument("key")
    get.set_defaults(run=get_key)
    store = actions.add_parser("set", help="set a key; an existing key keeps its type")
    store.add_argument("key")
    store.add_argument("value")
    store.add_argument("--type", choices=sorted(TYPES), help="type of the value (a new key: u32 for a number, else str)")
    store.set_defaults(run=set_key)
    delete = actions.add_parser("delete", help="delete a key")
    delete.add_argument("key")
    delete.set_defaults(run=delete_key)
    for action in (store, delete):
        action.add_argument("--force", action="store_true", help="even if a service would stop, or a host be reset")
    watch = actions.add_parser("watch", help="print changes to the keys under a prefix until interrupted")
    watch.add_argument("prefix", nargs="?", default="")
    watch.set_defaults(run=watch_keys)


def _connect(options: argparse.Namespace) -> Cmap:
    return Cmap(Map.STATS if options.statistics else Map.ICMAP)


@contextmanager
def _explained(key: str) -> Iterator[None]:
    """Convert the daemon's errors about this key into Failed, with advice."""
    try:
        yield
    except NotExist:
        raise Failed(f"there is no key {key}; corosyncctl map list shows all") from None
    except AccessDenied:
        raise Failed(
            f"{key} is read-only; this user may lack the right to change it, or the configuration file may have a setting for it"
        ) from None


def _plain(value: Value) -> Any:
    return as_text(value.value) if isinstance(value.value, bytes) else value.value


def list_keys(options: argparse.Namespace) -> int:
    """Print the keys with a prefix. Return 1 if there are none."""
    with _connect(options) as cmap:
        found = {key: _plain(value) for key, value in cmap.items(options.prefix)}
    if options.json:
        print(json.dumps(found))
    else:
        width = max(map(len, found), default=0)
        for key, value in found.items():
            print(printable(f"{key:{width}}  {value}"))
    return 0 if found else 1


def get_key(options: argparse.Namespace) -> int:
    """Print a value."""
    with _connect(options) as cmap, _explained(options.key):
        value = _plain(cmap.get_typed(options.key))
    print(json.dumps(value) if options.json else printable(str(value)) if sys.stdout.isatty() else value)
    return 0


def set_key(options: argparse.Namespace) -> int:
    """Store a value."""
    with _connect(options) as cmap, _explained(options.key):
        kind = options.type
        if kind is None:
            try:
                kind = TYPE_NAMES[ValueType(cmap.get_typed(options.key).kind)]
            except NotExist:
                kind = "u32" if options.value.isdecimal() else "str"
        value = parse_value(kind, options.value)
        if not _is_permitted(options, cmap, value):
            return FAILURE
        cmap.set(options.key, value, TYPES[kind])
    return 0


def _is_permitted(options: argparse.Namespace, cmap: Cmap, value: object) -> bool:
    """Ask the guard about a key that the daemon or sbd applies immediately. The value None deletes it."""
    if options.statistics or not options.key.startswith(_SETTINGS):
        return True
    # Imported lazily, to keep reading a key fast.
    from corosyncctl.cluster.prediction import keys_from
    from corosyncctl.commands import local_guard

    values = {key: each.value for prefix in _SETTINGS for key, each in cmap.items(prefix)} | {options.key: value}
    keys = keys_from({key: each for key, each in values.items() if isinstance(each, int | str)})
    return local_guard.permits(local_guard.judge_settings(lambda: keys, everywhere=False), force=getattr(options, "force", False))


def delete_key(options: argparse.Namespace) -> int:
    """Delete a key."""
    with _connect(options) as cmap, _explained(options.key):
        if not _is_permitted(options, cmap, None):
            return FAILURE
        cmap.delete(options.key)
    return 0


def watch_keys(options: argparse.Namespace) -> int:
    """Print changes until the command is interrupted or the daemon stops."""
    with _connect(options) as cmap:
        cmap.track(options.prefix, prefix=True)
        for change in cmap.events():
            value = change.new or change.old
            shown = None if value is None else _plain(value)
            if options.json:
                event = Track(change.event).name
                print(json.dumps({"event": event and event.lower(), "key": change.key, "value": shown}), flush=True)
            else:
                print(printable(f"{SIGNS[change.event]} {change.key}  {shown}"), flush=True)
    return 0
