"""A job that runs on one of three nodes, and moves when that node fails. The argument is the state directory."""

import signal
import sys

from libcpg.replication import Lock, ReplicatedDictionary

for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda *_: sys.exit())  # Leave the with block, which saves the state.

with ReplicatedDictionary("singleton", replicas=[1, 2, 3], create=True, state_directory=sys.argv[1]) as jobs:
    lock = Lock(jobs, "backup")
    while True:
        print("standing by", flush=True)
        with lock as token:
            while lock.held:
                print("working with token", token, flush=True)
                lock.wait_lost(timeout=1)
