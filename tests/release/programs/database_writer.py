"""Inserts consecutive numbers into PostgreSQL, and appends each one whose commit was confirmed to a file.

Usage: python3 -m tests.release.programs.database_writer ADDRESS FILE
"""

import contextlib
import itertools
import sys
import time

import psycopg2

INTERVAL_SECONDS = 0.25


def write(address, numbers, confirmed):
    """Write until the connection fails."""
    with contextlib.closing(psycopg2.connect(host=address, user="postgres", connect_timeout=5, tcp_user_timeout=5000)) as server:
        for number in numbers:
            server.cursor().execute("INSERT INTO writes VALUES (%s)", [number])
            server.commit()
            confirmed.write(f"{number}\n")
            time.sleep(INTERVAL_SECONDS)


def main(address, path):
    numbers = itertools.count()
    with open(path, "a", buffering=1) as confirmed:
        while True:
            with contextlib.suppress(psycopg2.Error):
                write(address, numbers, confirmed)
            time.sleep(INTERVAL_SECONDS)


if __name__ == "__main__":
    main(*sys.argv[1:])
