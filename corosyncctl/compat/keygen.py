"""``corosync-keygen``: writes the key that encrypts a ring. Options, output and exit status are upstream's.

Source: corosync-keygen(8), docs/protocol/tools.md §6.
"""

from __future__ import annotations

import argparse
import os
import sys
from typing import NoReturn

from corosyncd.knet.key import KEY_FILE, LARGEST_KEY, SMALLEST_KEY

USAGE = "corosync-keygen [-k <keyfile>] [-s size] [-r <randomfile>] [-l] [-h]"


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        print(f"corosync-keygen: {message}", file=sys.stderr)
        print("Error parsing command line options.")
        sys.exit(1)


def build_parser() -> argparse.ArgumentParser:
    """Return the parser, which also generates the manual's option list."""
    parser = _Parser(prog="corosync-keygen", usage=USAGE, description="Generate the cluster's encryption key.")
    parser.add_argument("-k", "--key-file", default=KEY_FILE, metavar="FILE", help=f"output file (default: {KEY_FILE})")
    parser.add_argument("-r", "--random-file", default="/dev/urandom", metavar="FILE", help="source of random bytes")
    parser.add_argument("-s", "--size", type=int, default=256, help=f"bytes, {SMALLEST_KEY} to {LARGEST_KEY} (default: 256)")
    parser.add_argument("-l", "--less-secure", action="store_true", help="accepted and ignored")
    return parser


def main(arguments: list[str] | None = None) -> int:
    """Write the key. Return 0, 1 for a bad option or random source, or 2 to 4 if creating, securing or writing the file fails."""
    options = build_parser().parse_args(arguments)
    if not SMALLEST_KEY <= options.size <= LARGEST_KEY:
        print(f"corosync-keygen: Unsupported key size (supported <{SMALLEST_KEY},{LARGEST_KEY}>)\n", file=sys.stderr)
        return 1
    print("Corosync Cluster Engine Authentication key generator.")
    print(f"Gathering {options.size * 8} bits for key from {options.random_file}.")
    try:
        with open(options.random_file, "rb", buffering=0) as source:
            key = b""
            while len(key) < options.size:
                more = source.read(options.size - len(key))
                if not more:
                    print(f"corosync-keygen: Unexpected end of {options.random_file}", file=sys.stderr)
                    return 1
                key += more
    except OSError as error:
        print(f"corosync-keygen: Failed to open random source: {error.strerror}", file=sys.stderr)
        return 1
    print(f"Writing corosync key to {options.key_file}.")
    return _write(options.key_file, key)


def _write(path: str, key: bytes) -> int:
    """Write the key file, overwriting any existing one. The key is never readable by anyone but the file's owner."""
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        print(f"corosync-keygen: Could not create {path}: {error.strerror}", file=sys.stderr)
        return 2
    with open(descriptor, "wb") as file:
        try:
            os.fchmod(descriptor, 0o400)
            os.ftruncate(descriptor, 0)
        except OSError as error:
            print(f"corosync-keygen: Failed to set the permissions of {path}: {error.strerror}", file=sys.stderr)
            return 3
        try:
            file.write(key)
            file.flush()
            os.fsync(descriptor)
        except OSError as error:
            print(f"corosync-keygen: Could not write {path}: {error.strerror}", file=sys.stderr)
            return 4
    return 0


if __name__ == "__main__":
    sys.exit(main())
