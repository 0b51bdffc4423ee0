"""Python's exit closes the replicas that a program has left open, so a changed ``apply`` never replays their logs."""

import signal
import sys

import pytest

from corosynclab import DEADLINE, wait_until
from libcpg.replication import Replica

PRELUDE = """import asyncio, atexit, os, sys, threading
from libcpg.replication import AsyncReplica, Replica
class Account:
    balance = 0
    def apply(self, command):
        self.balance += int(command)
        return b"ok"
    def snapshot(self):
        return b"%d" % self.balance
    def restore(self, snapshot):
        self.balance = int(snapshot)
def open_bank(kind):
    return kind("bank", Account(), [1], create=True, state_directory=os.environ["STATE_DIRECTORY"])
async def deposit():
    global bank
    bank = open_bank(AsyncReplica)
    await bank.connect()
    await bank.submit(b"10", None)
"""
BLOCKING = "bank = open_bank(Replica)\nbank.submit(b'10', None)\n"
SCRIPTS = {
    "blocking": BLOCKING,
    "no reference": "open_bank(Replica).submit(b'10', None)\nimport gc; gc.collect()",
    "exit handler": "atexit.register(lambda: bank.submit(b'10', None))\nbank = open_bank(Replica)",
    "worker process": """import multiprocessing
def work():
    bank = open_bank(Replica)
    threading.Timer(0.1, bank.submit, (b"10", None)).start()
multiprocessing.get_context("fork").Process(target=work).start()
""",
    "forked child exits first": """bank = open_bank(Replica)
bank.submit(b"4", None)
if (child := os.fork()) == 0:
    sys.exit()
os.waitpid(child, 0)
bank.submit(b"6", None)
""",
    "closed loop": "asyncio.run(deposit())",
    "closed uvloop": "import uvloop\nuvloop.run(deposit())",
    "stopped loop": "asyncio.new_event_loop().run_until_complete(deposit())",
    "loop in a thread": """loop = asyncio.new_event_loop()
loop.run_until_complete(deposit())
threading.Thread(target=loop.run_forever, daemon=True).start()
asyncio.run_coroutine_threadsafe(bank.wait_ready(None), loop).result()
""",
    "loop ends while closing": """async def main():
    await deposit()
    asyncio.create_task(bank.aclose())
    await asyncio.sleep(0)
asyncio.run(main())
""",
}
WSGI = f"""{BLOCKING}
def application(request, respond): ...
print("deposited", flush=True)
"""
ASGI = """async def application(scope, receive, send):
    await receive()
    {}
    await send(dict(type="lifespan.startup.complete"))
    print("deposited", flush=True)
    await receive()
    await send(dict(type="lifespan.shutdown.complete"))
"""
ASGI_BLOCKING, ASGI_ASYNCIO = BLOCKING + ASGI.format("pass"), ASGI.format("await deposit()")
GUNICORN = "-m gunicorn --no-control-socket --chdir {0} --bind unix:{0}/http site_:application"
UVICORN = "-m uvicorn --app-dir {0} --uds {0}/http site_:application"
SERVERS = {
    "gunicorn": (WSGI, GUNICORN),
    "gunicorn, gevent": (WSGI, f"{GUNICORN} -k gevent"),
    "gunicorn, asyncio": (ASGI_ASYNCIO, f"{GUNICORN} -k uvicorn.workers.UvicornWorker"),
    "uvicorn, blocking": (ASGI_BLOCKING, UVICORN),
    "uvicorn, asyncio": (ASGI_ASYNCIO, UVICORN),
    "uvicorn.run": (ASGI_BLOCKING + "import uvicorn\nuvicorn.run(application, uds=sys.argv[1])", "{0}/site_.py {0}/http"),
}


class AccountWithFee:
    """The next version, whose results are the same."""

    balance = 0

    def apply(self, command):
        self.balance += int(command) - 1
        return b"ok"

    def snapshot(self):
        return b"%d" % self.balance

    def restore(self, snapshot):
        self.balance = int(snapshot)


@pytest.fixture
def node(cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path / "state"))
    return cluster[1]


def balance_after_deployment(node, tmp_path):
    with node.connect(Replica, "bank", AccountWithFee(), [1], state_directory=tmp_path / "state") as bank:
        return bank.read(lambda account: account.balance, timeout=DEADLINE)


@pytest.mark.parametrize(
    "script", [pytest.param(name, marks=() if name in ("blocking", "closed loop") else pytest.mark.extensive) for name in SCRIPTS]
)
def test_exit_of_a_script_closes_its_replica(node, tmp_path, script):
    program = node.run(sys.executable, "-W", "ignore", "-c", PRELUDE + SCRIPTS[script])
    assert (balance_after_deployment(node, tmp_path), program.stderr) == (10, "starting a new history from an empty state\n")


@pytest.mark.extensive
def test_an_exit_handler_from_before_the_import_can_still_write(node, tmp_path):
    handler = "import atexit\natexit.register(lambda: bank.submit(b'10', None))\n"
    node.run(sys.executable, "-c", f"{handler}{PRELUDE}bank = open_bank(Replica)")
    assert balance_after_deployment(node, tmp_path) == 10


@pytest.mark.extensive
@pytest.mark.parametrize("server", SERVERS)
def test_sigterm_to_a_server_closes_its_replica(node, tmp_path, server):
    source, command = SERVERS[server]
    (tmp_path / "site_.py").write_text(PRELUDE + source)
    process = node.popen(sys.executable, *command.format(tmp_path).split())
    # uvicorn listens only after its startup, and does not shut down in order before that.
    wait_until(lambda: "deposited" in str(node.program_logs(999)) and (tmp_path / "http").exists(), "the site", node.lab.logs)
    process.terminate()
    assert process.wait(DEADLINE) == (0 if server.startswith("gunicorn") else -signal.SIGTERM)
    assert balance_after_deployment(node, tmp_path) == 10


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("hanging", "script"),
    [("Account.snapshot", "blocking"), ("StateDirectory.close", "blocking"), ("StateDirectory.close", "closed loop")],
)
def test_exit_does_not_wait_for_ever(node, hanging, script):
    fault = f"""
from libcpg.replication import StateDirectory, process_exit
process_exit.EXIT_SECONDS = 0.1
{hanging} = lambda self: threading.Event().wait()
"""
    assert "has not closed within 0.1 s" in node.run(sys.executable, "-c", PRELUDE + SCRIPTS[script] + fault).stderr
