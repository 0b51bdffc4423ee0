"""Transfers between accounts keep their sum on real daemons, through a rolling upgrade from 3.0.0 and through kills."""

import shutil
import sys

import pytest

from corosynclab import DEADLINE
from devtools.replication.previous import ARCHIVE

pytestmark = pytest.mark.extensive

BANK = """import random, sys, threading, time, libcpg
libcpg.__path__[:0] = sys.argv[2:]
from libcpg.replication import ReplicatedDictionary
sums, applied = set(), 0

def total(accounts):
    return sum(map(int, accounts.values()))

def follow():
    changes = bank.watch(timeout=None)
    cache = dict(changes.initial)
    while True:
        sums.add(total(cache))
        cache.update((change.key, change.value) for change in changes.next_changes())

def transfer():
    global applied
    while True:
        accounts = bank.items(timeout=None)
        sums.add(total(accounts))
        writes = {key: b"%d" % (int(accounts.get(key, 0)) + amount) for key, amount in zip(random.sample("abcd", 2), (7, -7))}
        applied += bank.update(writes, None, expected={key: accounts.get(key) for key in writes})

def wait_for(condition):
    end = time.monotonic() + 60
    while not condition() and time.monotonic() < end:
        time.sleep(0.01)
    return bool(condition())

bank = ReplicatedDictionary("bank", [1, 2, 3], create=True, state_directory=sys.argv[1])
for job in (follow, transfer):
    threading.Thread(target=job, daemon=True).start()
for line in sys.stdin:
    print(eval(line), flush=True)
"""


def test_transfers_keep_their_sum_through_an_upgrade_and_kills(local_cluster, tmp_path):
    lab, programs = local_cluster(3), {}
    shutil.unpack_archive(ARCHIVE, tmp_path / "old/replication")

    def ask(node, expression):
        print(expression, file=programs[node].stdin, flush=True)
        return programs[node].stdout.readline().strip()

    def kill(node):
        assert ask(node, "sums - {0}") == "set()"
        programs[node].kill()
        programs[node].wait(DEADLINE)

    def start(node, *, old=False):
        with open(tmp_path / "log", "a") as log:
            arguments = tmp_path / str(node), *[tmp_path / "old"] * old
            programs[node] = lab[node].popen(sys.executable, "-c", BANK, *arguments, stderr=log)

    def wait_for_transfers(node):
        assert ask(node, "wait_for(lambda before=applied: applied > before + 10)") == "True"

    def check(node):
        assert ask(node, f"total(bank.items(timeout={DEADLINE}))") == "0"

    for node in (1, 2, 3):
        start(node, old=True)
    for node in (1, 2):
        check(node)
        kill(node)
        start(node)
    wait_for_transfers(3)
    kill(3)
    wait_for_transfers(1)
    start(3, old=True)
    assert ask(3, f"len(bank.items(timeout={DEADLINE}))") == "4"
    check(3)
    for node in (3, 1, 2):
        kill(node)
        wait_for_transfers(2 if node != 2 else 3)
        start(node)
        wait_for_transfers(node)
    lab[1].kill()
    lab.start(1)
    for node in (1, 2, 3):
        wait_for_transfers(node)
        assert ask(node, "sums") == "{0}"
