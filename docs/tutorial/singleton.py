"""A job that runs on one of three nodes, and moves when that node fails. The argument is the state directory."""

import sys
from contextlib import suppress

from libcpg.replication import Lock, LockLost, NotApplied, OutcomeUnknown, ReplicatedDictionary

with ReplicatedDictionary("singleton", replicas=[1, 2, 3], create=True, state_directory=sys.argv[1]) as jobs:
    lock = Lock(jobs, "backup")
    while True:
        print("standing by", flush=True)
        with lock as token, suppress(LockLost, NotApplied, OutcomeUnknown):
            while lock.held:
                print("working with token", token, flush=True)
                jobs.set("last run", b"%d" % token, lock=token)
                lock.wait_lost(timeout=1)
