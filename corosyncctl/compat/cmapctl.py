"""``corosync-cmapctl``: shows and changes the configuration map and the statistics.

Source: corosync-cmapctl(8), docs/protocol/tools.md §2.
"""

from __future__ import annotations

import re
import select
import sys
from collections.abc import Sequence
from functools import partial
from typing import Final

from coroipc.errors import CorosyncError, Status
from corosyncctl.compat.conventions import error_name, failure, parse_options, run
from corosyncctl.compat.escapes import escaped
from corosyncctl.tool import FAILURE, Failed, retry_while_busy
from libcmap import Cmap, Map, Plain, Track, Value, ValueType

USAGE: Final = """
usage:  corosync-cmapctl [-b] [-DdghsqTCt] [-p filename] [-m map] [params...]

    (no option)             print every key, or the keys that start with one of the params
    -g key...               print these keys
    -s key type value       set a key; type: i8 u8 i16 u16 i32 u32 i64 u64 flt dbl str bin
                            (for bin, value is the name of a file, or - for stdin)
    -d key...               delete these keys
    -D prefix...            delete every key that starts with one of the prefixes
    -t key...               print changes of these keys until "q" is typed
    -T prefix...            print changes of every key that starts with one of the prefixes
    -p filename             apply a file: "key type value" sets, "^key" and "^^prefix" delete
    -C knet|ipc|totem|schedmiss|all
                            reset these statistics
    -m icmap|stats          choose the configuration (icmap, the default) or the statistics
    -b                      print binary values, too
    -q                      print values without their keys
"""
ATTEMPTS: Final = 11
"""The number of attempts, a second apart, while the daemon replies with TRY_AGAIN."""
TYPES: Final = {
    "i8": ValueType.INT8,
    "u8": ValueType.UINT8,
    "i16": ValueType.INT16,
    "u16": ValueType.UINT16,
    "i32": ValueType.INT32,
    "u32": ValueType.UINT32,
    "i64": ValueType.INT64,
    "u64": ValueType.UINT64,
    "flt": ValueType.FLOAT,
    "dbl": ValueType.DOUBLE,
    "str": ValueType.STRING,
    "bin": ValueType.BINARY,
}
TYPE_NAMES: Final[dict[int, str]] = {kind: name for name, kind in TYPES.items()}
STATISTICS: Final = ("knet", "totem", "ipc", "schedmiss", "all")
MAPS: Final = {"icmap": Map.ICMAP, "default": Map.ICMAP, "stats": Map.STATS}
CHANGES: Final = {Track.ADD: "create", Track.DELETE: "delete", Track.MODIFY: "modify"}


class MapTool:
    """The actions of ``corosync-cmapctl``, on one connection."""

    def __init__(self, cmap: Cmap, *, binary: bool, quiet: bool) -> None:
        """Set the output options: ``binary`` also prints binary values, and ``quiet`` omits the keys."""
        self._cmap = cmap
        self._binary = binary
        self._quiet = quiet

    def show(self, prefix: str) -> bool:
        """Print the keys that start with ``prefix``. Return whether there were any."""
        with failure("Failed to initialize iteration. Error"):
            lines = [self._line(key, value) for key, value in self._cmap.items(prefix)]
        sys.stdout.write("".join(lines))
        return bool(lines)

    def get(self, keys: Sequence[str]) -> None:
        """Print these keys, stopping at the first error."""
        for key in keys:
            with failure(f"Can't get key {key}. Error"):
                value = retry_while_busy(partial(self._cmap.get_typed, key), ATTEMPTS)
            print(self._line(key, value), end="")

    def set(self, key: str, type_name: str, text: str) -> None:
        """Set a key to the value in ``text``. For the type bin, ``text`` names a file with the value."""
        value = parse_value(type_name, text)
        if value == b"":  # The C library rejects an empty value.
            raise Failed(f"Failed to set key {key}. Error {error_name(Status.INVALID_PARAM)}")
        with failure(f"Failed to set key {key}. Error"):
            self._cmap.set(key, value, TYPES[type_name])

    def delete(self, keys: Sequence[str]) -> None:
        """Delete these keys, stopping at the first error."""
        for key in keys:
            with failure(f"Can't delete key {key}. Error"):
                self._cmap.delete(key)

    def delete_prefix(self, prefix: str) -> None:
        """Delete every key that starts with ``prefix``. Errors are printed, but do not affect the exit status."""
        with failure("Failed to initialize iteration. Error"):
            keys = [entry.key for entry in self._cmap.iterate(prefix)]
        for key in keys:
            try:
                self.delete([key])
            except Failed as error:
                print(error, file=sys.stderr)

    def apply_file(self, path: str) -> None:
        """Apply each line of a file. As with upstream, an unreadable file is reported but does not affect the exit status."""
        try:
            with open(path, encoding="utf-8", errors="surrogateescape") as file:
                lines = file.read().splitlines()
        except OSError as error:
            print(f"Couldn't open file.: {error.strerror}", file=sys.stderr)
            return
        for line in lines:
            words = line.split()
            if not words or words[0].startswith("#"):
                continue
            if words[0].startswith("^^"):
                self.delete_prefix(words[0][2:])
            elif words[0].startswith("^"):
                try:
                    self.delete([words[0][1:]])
                except Failed as error:
                    print(error, file=sys.stderr)
            elif len(words) < 3:
                raise Failed(f"Both type and value for key {words[0]} are required")
            else:
                self.set(*words[:3])

    def watch(self, keys: Sequence[str], *, prefix: bool) -> None:
        """Print changes until standard input reaches EOF or has a line that starts with "q"."""
        for key in keys:
            with failure("Failed to add tracking function. Error"):
                self._cmap.track(key, prefix=prefix)
        print('Type "q" to finish', flush=True)
        while True:
            ready, _, _ = select.select([self._cmap, sys.stdin], [], [])
            if sys.stdin in ready:
                line = sys.stdin.readline()
                if not line or line.startswith("q"):
                    return
            if self._cmap in ready:
                try:
                    changes = list(self._cmap.events(0))
                except CorosyncError as error:
                    print(f"Dispatch error {error_name(error)}", file=sys.stderr)
                    return
                for change in changes:
                    value = change.old if change.event == Track.DELETE else change.new
                    print(f"{CHANGES[change.event]}> ", end="")
                    if value is not None:
                        print(self._line(change.key, value), end="")
                sys.stdout.flush()

    def _line(self, key: str, value: Value) -> str:
        kind, plain = value
        if isinstance(plain, bytes):
            # With -q, upstream omits "KEY (" but still prints the closing parenthesis.
            head = "bin)" if self._quiet else f"{key} (bin)"
            return f"{head} = {escaped(plain)}\n" if self._binary else f"{head}\n"
        text = f"{plain:f}" if isinstance(plain, float) else plain
        return f"{text}\n" if self._quiet else f"{key} ({TYPE_NAMES[kind]}) = {text}\n"


def parse_value(type_name: str, text: str) -> Plain:
    """Parse a value of the given type. As with scanf(3), text after a number is ignored. Raises Failed."""
    if type_name not in TYPES:
        raise Failed(f"Unknown type {type_name}")
    if type_name == "str":
        return text
    if type_name == "bin":
        if text == "-":
            return sys.stdin.buffer.read()
        try:
            with open(text, "rb") as file:
                return file.read()
        except OSError as error:
            raise Failed(f"Can't open input file: {error.strerror}") from None
    fraction = type_name in ("flt", "dbl")
    number = re.match(r"\s*([+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)" if fraction else r"\s*([+-]?\d+)", text, re.ASCII)
    if number is None:
        raise Failed(f"{text} is not valid {type_name} type value")
    if fraction:
        return float(number[1])
    signed, bits = type_name[0] == "i", int(type_name[1:])
    value = int(number[1])
    if not signed and value < 0:
        value += 1 << 64  # scanf accepts a negative number for an unsigned type, and wraps it around.
    if bits == 64:  # scanf clamps a number that is out of range.
        return max(-1 << 63, min(value, (1 << 63) - 1)) if signed else min(value, (1 << 64) - 1)
    low, high = (-1 << bits - 1, 1 << bits - 1) if signed else (0, 1 << bits)
    if not low <= value < high:
        raise Failed(f"{text} is not valid {type_name} integer")
    return value


def main(arguments: list[str] | None = None) -> int:
    """Run the command. Return 0, or 1 on error or if no key matches any of the prefixes."""
    return run(_run, arguments)


def _run(arguments: Sequence[str]) -> int:
    options, keys = parse_options(arguments, "m:hqgsdDtTbp:C:")
    action, argument, chosen = "", "", Map.ICMAP
    binary = quiet = False
    for option, value in options:
        if option == "-h":
            print(USAGE)
            return 0
        elif option == "-b":
            binary = True
        elif option == "-q":
            quiet = True
        elif option == "-m":
            if value not in MAPS:
                raise Failed("invalid map name, must be 'default', 'icmap' or 'stats'")
            chosen = MAPS[value]
        else:  # If several actions are given, the last one applies.
            action, argument = option, value
            if option == "-C":
                if value not in STATISTICS:
                    raise Failed("argument to -C should be 'knet', 'totem', 'ipc', 'schedmiss' or 'all'")
                chosen = Map.STATS
    if not keys and action not in ("", "-p", "-C"):
        raise Failed("Expected key after options")
    with failure("Failed to initialize the cmap API. Error"):
        connection = retry_while_busy(lambda: Cmap(chosen), ATTEMPTS)
    with connection as cmap:
        tool = MapTool(cmap, binary=binary, quiet=quiet)
        match action:
            case "":
                found = [tool.show(prefix) for prefix in keys or [""]]
                return 0 if any(found) else FAILURE
            case "-g":
                tool.get(keys)
            case "-s":
                if len(keys) < 3:
                    raise Failed("At least 3 parameters are expected for set")
                tool.set(*keys[:3])
            case "-d":
                tool.delete(keys)
            case "-D":
                for prefix in keys:
                    tool.delete_prefix(prefix)
            case "-p":
                tool.apply_file(argument)
            case "-t" | "-T":
                tool.watch(keys, prefix=action == "-T")
            case "-C":
                with failure(f"Can't set cmap stats clear key stats.clear.{argument}. Error"):
                    cmap.set(f"stats.clear.{argument}", 1)
    return 0


if __name__ == "__main__":
    sys.exit(main())
