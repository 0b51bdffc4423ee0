"""The examples of the README, the manual and the packages survive the restart of a daemon."""

import re
import sys
import textwrap
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from importlib import import_module
from pathlib import Path

import pytest

from corosynclab import DEADLINE, wait_until
from libcpg import BadHandle
from libcpg.replication import Lock, ReplicatedDictionary

pytestmark = pytest.mark.extensive
ROOT = Path(__file__).parents[2]
PACKAGES = ("libcfg", "libcmap", "libcpg", "libquorum", "libvotequorum")
REPEATED = """import contextlib, io, select, sys
print("running", flush=True)
while not select.select([sys.stdin], [], [], 0)[0]:
    with contextlib.redirect_stdout(io.StringIO()):
{}
print("survived")
"""


def blocks(page):
    return re.findall(r"```python\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)


def test_clients_survive_the_restart_of_another_node(expendable):
    examples = [blocks("README.md")[-1]]
    for name in PACKAGES:
        examples.append(f"from {name} import *\n" + textwrap.dedent(import_module(name).__doc__.partition("Example::")[2]))
    # Without their pauses, the examples make calls throughout the restart.
    bodies = [
        each.replace("timeout=1.0", "timeout=0").replace("import *", "import " + each.split()[1][3:].title()) for each in examples
    ]
    programs = [expendable[1].popen(sys.executable, "-c", REPEATED.format(textwrap.indent(each, " " * 8))) for each in bodies]
    assert [each.stdout.readline() for each in programs] == ["running\n"] * len(programs)
    expendable[3].stop()
    expendable.start(3)
    assert [each.communicate("", DEADLINE)[0] for each in programs] == ["survived\n"] * len(programs)


def test_tutorial_dictionary_survives_the_restart_of_another_node(expendable):
    sender = """import itertools, select, sys, time
from docs.tutorial import simple
def arguments():
    for number in itertools.takewhile(lambda _: not select.select([sys.stdin], [], [], 0.002)[0], itertools.count()):
        yield f"key={number}"
        if not number:
            print("running", flush=True)
    sys.exit("survived")
sys.argv = type("Arguments", (), {"__getitem__": lambda *_: arguments()})()
simple.main()
"""
    program = expendable[1].popen(sys.executable, "-c", sender)
    assert program.stdout.readline() == "running\n"
    expendable[3].stop()
    expendable.start(3)
    assert program.communicate("", DEADLINE)[0] == "survived\n"


def test_guarded_writes_of_the_guide_work_through_a_rolling_restart(expendable):
    (example,) = [each for each in blocks("docs/howto/replication.md") if "pool.submit" in each]
    with ExitStack() as stack, ThreadPoolExecutor(1) as pool:
        replicas = [
            stack.enter_context(node.connect(ReplicatedDictionary, "jobs", [1, 2, 3], create=True, state_directory=None))
            for node in expendable
        ]
        for node in expendable:
            node.stop()
            expendable.start(node.number)
            for jobs in replicas:
                jobs.wait_ready(DEADLINE)
                jobs.delete("report/state", DEADLINE, lock=False)
                exec(example, {"jobs": jobs, "pool": pool, "Lock": Lock})
                assert jobs.items(timeout=DEADLINE) == {"last seen": b"node 1", "report/state": b"done"}


def test_registration_of_the_guide_comes_back(expendable):
    (loop,) = [each for each in blocks("docs/howto/replication.md") if "wait_keys_lost" in each]
    told = []

    def register():
        with suppress(BadHandle):
            exec(loop, {"registry": third, "key": "service", "address": b"here"})

    def connect(node):
        return expendable[node].connect(
            ReplicatedDictionary, "registry", [1, 2, 3], create=True, state_directory=None, on_keys_lost=told.append
        )

    with connect(1) as first, connect(2), connect(3) as third, first.watch(timeout=DEADLINE) as changes:
        thread = threading.Thread(target=register)
        thread.start()
        assert changes.next_change(DEADLINE).value == b"here"
        expendable[3].stop()
        assert changes.next_change(DEADLINE).value is None
        expendable.start(3)
        assert changes.next_change(DEADLINE).value == b"here"
        assert told == [{"service"}]
        wait_until(lambda: third._state.lost_keys._waiters, "the next wait")
    thread.join(DEADLINE)
    assert (thread.is_alive(), told) == (False, [{"service"}] * 2)
