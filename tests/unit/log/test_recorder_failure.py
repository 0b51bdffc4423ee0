"""A flight record that cannot be written is reported in the log, once."""

from corosyncd.log.levels import Priority
from corosyncd.log.records import Record
from corosyncd.log.settings import Settings
from corosyncd.log.sink import Sink
from corosyncd.log.targets import Syslog


def test_a_failing_flight_record_is_logged_once(tmp_path):
    lines = []
    settings = Settings(to_stderr=True, to_syslog=False, state_directory=str(tmp_path / "missing"))
    sink = Sink(settings, lines.extend, Syslog(str(tmp_path / "syslog")))
    record = Record(1, 0.0, "MAIN", Priority.NOTICE, "text")
    sink.write(record)
    sink._recorder._queue.put(None)
    sink._recorder._thread.join()
    for _ in range(2):
        sink.write(record)
    assert sum("cannot be written: No such file or directory" in line for line in lines) == 1
