"""A separate client process, for connections that must survive whatever happens to the test process."""

import sys
from contextlib import ExitStack, contextmanager

from corosynclab import wait_until
from libcfg import Cfg
from tests.support.engine_calls import LIBRARIES, answered


@contextmanager
def bystander(node, names):
    """Connect to these engines; "manager" is a cfg connection that tracks shutdown.

    Yields a function that asserts that every connection still works.
    """
    process = node.popen(sys.executable, "-m", __name__, *names)

    def check():
        print(file=process.stdin, flush=True)
        assert process.stdout.readline() == "answered\n"

    try:
        check()
        yield check
    finally:
        process.kill()
        process.communicate()


def manager():
    cfg = Cfg()
    cfg.trackstart()
    return cfg


def main():
    libraries = LIBRARIES | {"manager": (manager, LIBRARIES["cfg"][1])}
    with ExitStack() as stack:
        calls = [(stack.enter_context(libraries[name][0]()), libraries[name][1]) for name in sys.argv[1:]]
        for _ in sys.stdin:
            wait_until(lambda: all(answered(connection, call) for connection, call in calls), "an answer on each connection")
            print("answered", flush=True)


if __name__ == "__main__":
    main()
