"""One replica of the chaos run. It calls the dictionary and a lock at random, and writes each call's start and end as JSON lines.

SIGUSR1 ends the workload and reads every key once more; SIGUSR2 then ends the process. SIGTERM closes the replica
cleanly.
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
from contextlib import suppress
from itertools import count

from libcpg import BadHandle, CorosyncError, Cpg
from libcpg.replication import Lock, NotApplied, OutcomeUnknown, ReplicatedDictionary, State
from libcpg.replication.state.commands import write_command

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
    start = time.monotonic()
    record(call=name, kind=kind, key=key, start=start, value=value and name, expected=expected and expected.decode())
    try:
        if kind == "get":
            result = (found := dictionary.get(key, timeout=timeout)) and found.decode()
        elif kind == "cas":
            result = dictionary.compare_and_set(key, expected, value, timeout, lock=False)
        else:
            result = (
                dictionary.set(key, value, timeout, lock=False) if kind == "set" else dictionary.delete(key, timeout, lock=False)
            )
    except (NotApplied, OutcomeUnknown, BadHandle) as error:
        record(call=name, error=type(error).__name__)
    else:
        record(call=name, began=start, end=time.monotonic(), result=result)


def work(dictionary, origin, stop):
    while not stop.wait(random.expovariate(1 / 0.05)):
        key = str(int((time.monotonic() - origin) / KEY_SECONDS + random.random()))
        call(dictionary, random.choice(("get", "get", "set", "set", "cas", "cas", "delete")), key, random.choice((0.2, 2, 5)))


def take_locks(dictionary, stop):
    lock = Lock(dictionary, "job")
    while not stop.is_set():
        start = time.monotonic()
        with suppress(NotApplied):
            record(token=lock.acquire(2), start=start, end=time.monotonic())
            lock.wait_lost(random.choice((0.01, 0.1, 0.5)))
            lock.release()


def follow_ring():
    """Record each ring of this node, so that the time to resume excludes the time to form it."""
    while True:
        with suppress(CorosyncError), Cpg(timeout=1) as cpg:
            cpg.join(f"ring {os.getpid()}")
            record(ring=time.monotonic())
            for _ in cpg.events():
                record(ring=time.monotonic())
        time.sleep(0.02)


def obey(dictionary):
    signal.sigwait({signal.SIGTERM})
    dictionary.close()
    os._exit(0)


def fail(arguments):
    if isinstance(arguments.exc_value, BadHandle) and arguments.exc_value.__cause__ is None:  # Closed on request.
        return
    logging.error("unexpected error", exc_info=arguments.exc_value)
    os._exit(1)


def main(replicas, origin, directory, create):
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(process)d %(levelname)s %(message)s")
    threading.excepthook = fail
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1, signal.SIGUSR2, signal.SIGTERM})

    def changed(status):
        if status.is_leader or status.state is State.LOST:
            record(leads=status.epoch, state=status.state.name, pid=os.getpid(), at=time.monotonic())

    while True:
        try:
            dictionary = ReplicatedDictionary(
                "chaos", range(1, replicas + 1), create=create, failure_timeout=2, on_change=changed, state_directory=directory
            )
            break
        except CorosyncError as error:  # The daemon may be down. The run kills this process at its end.
            logging.info("%s", error)
            time.sleep(0.3)
    threading.Thread(target=obey, args=(dictionary,), daemon=True).start()
    threading.Thread(target=follow_ring, daemon=True).start()
    with dictionary:
        dictionary.wait_ready(None)
        for number in range(BALLAST if create else 0):
            dictionary.submit(write_command(f"ballast {number}", bytes(256 << 10)), None)
        record(recovered=os.getpid())
        stop = threading.Event()
        workers = [threading.Thread(target=work, args=(dictionary, origin, stop)) for _ in range(THREADS)]
        workers.append(threading.Thread(target=take_locks, args=(dictionary, stop)))
        for worker in workers:
            worker.start()
        signal.sigwait({signal.SIGUSR1})
        stop.set()
        for worker in workers:
            worker.join()
        keys = [str(number) for number in range(int((time.monotonic() - origin) / KEY_SECONDS) + 2)]
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda key: call(dictionary, "get", key, None), keys))
        assert len(dictionary.items("ballast", timeout=None)) == BALLAST
        record(finished=os.getpid())
        signal.sigwait({signal.SIGUSR2})


if __name__ == "__main__":
    main(int(sys.argv[1]), float(sys.argv[2]), sys.argv[3], sys.argv[4] == "create")
