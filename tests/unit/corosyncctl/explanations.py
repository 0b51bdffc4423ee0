"""Log lines for ``explain``, and the summary of its answer."""

import re
from datetime import datetime

EXPIRED = "client (PID 13) watchdog expired - disable watchdog updates"
ABORTED = "corosync.service: Main process exited, code=killed, status=6/ABRT"


def summary(output):
    """Return the answer, and the chain of events on the next line."""
    return " ".join(re.match(r"(.*)(?:\n(?!This is|The cause is)(.+))?", output.out).groups("")).strip()


def journal(line):
    stamp, host, program, pid, text = re.fullmatch(r"(\S+) (\S+) ([\w-]+)\[?(\d*)\]?: (.*)", line).groups()
    microseconds = f"{datetime.fromisoformat(stamp).timestamp():.0f}000000"
    return {"__REALTIME_TIMESTAMP": microseconds, "_HOSTNAME": host, "SYSLOG_IDENTIFIER": program, "_PID": pid, "MESSAGE": text}
