"""Under gevent a replica's thread is a greenlet, whose event loop the other greenlets must not see."""

import socket
import sys

import pytest

from corosynclab import DEADLINE, wait_until

pytestmark = pytest.mark.extensive

SITE = """import gevent
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpResponse
from django.urls import path
from libcpg.replication import Lock, ReplicatedDictionary

def query():
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1")

def view(request):
    # The callback switches greenlets in the middle of the replica's turn.
    options = dict(create=True, state_directory="state", on_change=lambda status: gevent.spawn(query).get())
    opening = [gevent.spawn(ReplicatedDictionary, name, [1], **options) for name in ("flags", "jobs")]
    flags, jobs = [each.get() for each in opening]
    watch = flags.watch(timeout=None)
    change, lost = gevent.spawn(watch.next_change), gevent.spawn(flags.wait_keys_lost)
    with Lock(jobs, "job") as token:
        jobs.set("key", b"job", None, lock=token)
        flags.set("key", b"flag", None, ephemeral=True)
    query()
    value = change.get().value
    flags.close()
    query()
    return HttpResponse(repr([value, lost.get(), jobs.get("key", timeout=None)]))

urlpatterns = [path("", view)]
database = dict(ENGINE="django.db.backends.sqlite3", NAME="site.db")
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], DATABASES=dict(default=database), DEBUG_PROPAGATE_EXCEPTIONS=True)
application = get_wsgi_application()
"""
OWN_LOOP = """from gevent import monkey
monkey.patch_all()
import asyncio
from libcpg.replication import ReplicatedDictionary

async def main():
    before = asyncio.get_running_loop(), asyncio.current_task()
    shared.set("key", b"", None)
    print((asyncio.get_running_loop(), asyncio.current_task()) == before)

with ReplicatedDictionary("green", [1], create=True, state_directory=None) as shared:
    asyncio.run(main())
"""
FORK = """from gevent import monkey
monkey.patch_all()
import multiprocessing, time
from libcpg.replication import ReplicatedDictionary

with ReplicatedDictionary("green", [1], create=True, state_directory=None) as shared:
    shared.wait_ready(None)
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(60,), daemon=True)
    child.start()
    for _ in range(300):
        shared.set("key", b"")
    print("written")
"""
PATCHED_LATER = """from libcpg.replication import Lock, ReplicatedDictionary

with ReplicatedDictionary("green", [1], create=True, state_directory=None) as shared:
    shared.wait_ready(None)
    from gevent import monkey
    monkey.patch_all()
    for _ in range(100):  # A missed wake-up costs a second.
        with Lock(shared, "job") as token:
            shared.set("key", b"", lock=token)
print("closed")
"""


@pytest.mark.parametrize("configuration", ["", "import libcpg.replication"], ids=["imported after patching", "imported before"])
def test_django_queries_beside_two_replicas(cluster, tmp_path, configuration):
    (tmp_path / "server.py").write_text(configuration)
    (tmp_path / "shop.py").write_text(SITE)
    address = tmp_path / "http"
    command = f"-m gunicorn --no-control-socket -k gevent --chdir {tmp_path} --bind unix:{address} shop"
    cluster[1].popen(sys.executable, *command.split(), "--config", tmp_path / "server.py")
    with socket.socket(socket.AF_UNIX) as client:
        wait_until(lambda: client.connect_ex(str(address)) == 0, "gunicorn", cluster.logs)
        client.settimeout(DEADLINE)
        client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        with client.makefile() as response:
            assert response.read().endswith("[b'flag', {'key'}, b'job']"), cluster.logs()
    assert "Traceback" not in str(cluster[1].program_logs(999))


def test_application_keeps_its_own_loop_and_task(cluster):
    assert cluster[1].run(sys.executable, "-c", OWN_LOOP).stdout == "True\n"


def test_a_forked_child_leaves_the_parents_replica_working(cluster):
    assert cluster[1].run(sys.executable, "-c", FORK).stdout == "written\n"


def test_a_replica_from_before_the_patch_writes_promptly_and_closes(cluster):
    assert cluster[1].run(sys.executable, "-c", PATCHED_LATER).stdout == "closed\n"
