"""Lets the daemon's processes save their coverage. ``make coverage`` puts this directory on PYTHONPATH.

coverage.py's own patches suffice for every other process, but not for these:

- A confined process cannot create, lock or rename a data file. So each process collects its data in memory, and writes it to a
  file that it opened before it was confined.
- The fork server kills the engines as soon as their links close. Here it first gives them time to exit.

A process that is killed in any other way leaves an empty file.
"""

import atexit
import os
import select
import signal
import sqlite3
import sys
import tempfile
from contextlib import closing

SECONDS_TO_EXIT = 2


class DaemonCoverage:
    """Replaces the measurement that coverage.py has started, in this process and those that it forks."""

    def __init__(self, started):
        started.stop()
        self._directory, self._name = os.path.split(started.get_option("run:data_file"))
        include = [f"{directory}/*" for directory in started.get_option("run:source_dirs")]
        self._coverage = type(started)(data_file=None, config_file=False, branch=True, include=include)
        self._coverage.set_option("run:disable_warnings", ["no-data-collected"])
        self._exit, self._kill = os._exit, os.kill
        self._open()

    def start(self):
        os._exit, os.kill = self._save_and_exit, self._wait_and_kill
        # get_data moves what has been collected to the parent's database, so that a child does not save it again.
        os.register_at_fork(before=self._coverage.get_data, after_in_child=self._reopen)
        self._coverage.start()
        atexit.register(self._save)  # Runs before coverage.py's own handler, which closes the database.

    def _open(self):
        self._file, _ = tempfile.mkstemp(prefix=f"{self._name}.daemon.", dir=self._directory)
        self._identity = os.fstat(self._file)

    def _reopen(self):
        os.close(self._file)
        self._open()

    def _save(self):
        data = self._coverage.get_data()
        # A child that closes all of its descriptors may have reused the number.
        if data.measured_files() and os.path.samestat(os.fstat(self._file), self._identity):
            with closing(sqlite3.connect(data.data_filename(), uri=True)) as database:
                os.write(self._file, database.serialize())

    def _save_and_exit(self, status):
        try:
            self._save()
        finally:
            self._exit(status)

    def _wait_and_kill(self, pid, number):
        if number == signal.SIGKILL and sys._getframe(1).f_code.co_name == "_kill_engines":
            from coroipc.syscalls import pidfd_open

            with open(pidfd_open(pid), "rb", 0) as process:
                select.select([process], [], [], SECONDS_TO_EXIT)
        self._kill(pid, number)


if "corosyncd.daemon" in sys.orig_argv and "coverage" in sys.modules:
    DaemonCoverage(sys.modules["coverage"].Coverage.current()).start()
