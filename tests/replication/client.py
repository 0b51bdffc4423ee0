"""One replica of the chaos run. It calls the dictionary at random and writes each call's start and end as JSON lines.

SIGUSR1 ends the workload and reads every key once more; SIGUSR2 then ends the process.
"""

import json
import logging
import os
import random
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count

from libcpg import CorosyncError
from libcpg.replication import NotApplied, OutcomeUnknown, ReplicatedDictionary, State
from libcpg.replication.dictionary_state import write_command

BALLAST = 24
"""Keys of 256 KiB each, so that state transfers last long enough to be interrupted."""
THREADS = 3
KEY_SECONDS = 4
"""A key is used for this long, which bounds the checker's search."""

numbers = count()


def record(**fields):
    os.write(1, json.dumps(fields).encode() + b"\n")


def call(dictionary, kind, key, timeout):
    name = f"{os.getpid()}.{next(numbers)}"
    value = name.encode() if kind in ("set", "cas") else None
    expected = dictionary.get(key, local=True) if kind == "cas" else None
    record(call=name, kind=kind, key=key, start=time.monotonic(), value=value and name, expected=expected and expected.decode())
    try:
        if kind == "get":
            result = (found := dictionary.get(key, timeout=timeout)) and found.decode()
        elif kind == "cas":
            result = dictionary.compare_and_set(key, expected, value, timeout)
        else:
            result = dictionary.set(key, value, timeout) if kind == "set" else dictionary.delete(key, timeout)
    except (NotApplied, OutcomeUnknown) as error:
        record(call=name, error=type(error).__name__)
    else:
        record(call=name, end=time.monotonic(), result=result)


def work(dictionary, origin, stop):
    while not stop.wait(random.expovariate(1 / 0.05)):
        key = f"k{int((time.monotonic() - origin) / KEY_SECONDS + random.random())}"
        call(dictionary, random.choice(("get", "get", "set", "set", "cas", "cas", "delete")), key, random.choice((0.2, 2, 5)))


def fail(arguments):
    logging.error("unexpected error", exc_info=arguments.exc_value)
    os._exit(1)


def main(replicas, origin, create):
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(process)d %(levelname)s %(message)s")
    threading.excepthook = fail
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1, signal.SIGUSR2})

    def changed(status):
        if status.is_leader or status.state is State.LOST:
            record(leads=status.epoch, state=status.state.name, pid=os.getpid())

    while True:
        try:
            dictionary = ReplicatedDictionary(
                "chaos", range(1, replicas + 1), create=create, failure_timeout=2, on_change=changed
            )
            break
        except CorosyncError as error:  # The daemon may be down. The run kills this process at its end.
            logging.info("%s", error)
            time.sleep(0.3)
    with dictionary:
        dictionary.wait_ready(None)
        for number in range(BALLAST if create else 0):
            dictionary.submit(write_command(f"ballast {number}", bytes(256 << 10)), None)
        record(recovered=os.getpid())
        stop = threading.Event()
        workers = [threading.Thread(target=work, args=(dictionary, origin, stop)) for _ in range(THREADS)]
        for worker in workers:
            worker.start()
        signal.sigwait({signal.SIGUSR1})
        stop.set()
        for worker in workers:
            worker.join()
        keys = [f"k{number}" for number in range(int((time.monotonic() - origin) / KEY_SECONDS) + 2)]
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda key: call(dictionary, "get", key, None), keys))
        assert len(dictionary.items("ballast", timeout=None)) == BALLAST
        record(finished=os.getpid())
        signal.sigwait({signal.SIGUSR2})


if __name__ == "__main__":
    main(int(sys.argv[1]), float(sys.argv[2]), sys.argv[3] == "create")
