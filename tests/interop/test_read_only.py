"""Read-only access for the group corosync-monitor, on a node that has its own /etc/group and a Corosync peer."""

import json
import multiprocessing
import os
import re
import sys
from contextlib import ExitStack, closing, suppress
from importlib import import_module
from pathlib import Path

import pytest

from coroipc.caller import BlockingCaller
from coroipc.errors import AccessDenied, CorosyncError, LibraryError, NoSections, Status, TryAgain
from coroipc.layouts import DECLARATIONS, REQUEST, encode, layout
from coroipc.messages import request, status_of
from coroipc.server.event_queue import READ_ONLY_OVERFLOW_LIMIT
from coroipc.server.server import READ_ONLY_CONNECTION_LIMIT, READ_ONLY_MESSAGE_SIZE_LIMIT
from corosyncctl.cluster.probe import Probe
from corosyncd.daemon.children.engine_specs import UPSTREAM_ENGINES
from corosyncd.daemon.engine_process.engine_host import load_engine
from corosynclab import Lab, wait_until
from libcfg import Cfg
from libcmap import Cmap, Map
from libcpg import Cpg, Deliver, messages
from tests.interop.privileges import become, cut_own_files
from tests.support.groups import join_when_synchronised

pytestmark = [pytest.mark.interop, pytest.mark.timeout(120)]

GROUP, MONITOR, TRUSTED = 4700, 4701, 4702
ENTRY = f"corosync-monitor:x:{GROUP}:\n"
KEY = "s3cret" * 32
DEADLINE = 30
OVERFLOW = f"the limit is {READ_ONLY_OVERFLOW_LIMIT}"
AS_MONITOR = f"""
import contextlib, cryptography, os, sys
from corosyncctl.__main__ import main
with open(os.devnull, "w") as nowhere, contextlib.redirect_stdout(nowhere):
    main(sys.argv[1:])
os.setgroups([{GROUP}]), os.setgid({MONITOR}), os.setuid({MONITOR})
sys.exit(main(sys.argv[1:]))
"""
"""A first run as root does the imports, because other users may have no access to the checkout."""
ENGINES = {spec.name: load_engine(spec.path).description for spec in UPSTREAM_ENGINES}

REQUESTS = {
    "cmap": (
        "GET ITERATION_INITIALIZE ITERATION_NEXT ITERATION_FINALIZE TRACK_ADD TRACK_DELETE SET_CURRENT_MAP",
        "SET DELETE ADJUST",
    ),
    "cfg": (
        "RING_STATUS_GET GET_NODE_ADDRS LOCAL_GET NODE_STATUS_GET",
        "RING_REENABLE KILL_NODE TRY_SHUTDOWN REPLYTO_SHUTDOWN RELOAD_CONFIG REOPEN_LOG_FILES TRACKSTART TRACKSTOP",
    ),
    "cpg": (
        "MEMBERSHIP_GET LOCAL_GET ITERATION_INITIALIZE ITERATION_NEXT ITERATION_FINALIZE FINALIZE PING",
        "JOIN LEAVE MCAST PARTIAL_MCAST ZERO_COPY_ALLOCATE ZERO_COPY_FREE ZERO_COPY_EXECUTE",
    ),
    "quorum": ("GETQUORATE TRACKSTART TRACKSTOP GETTYPE MODEL_GETTYPE", ""),
    "votequorum": (
        "GETINFO TRACKSTART TRACKSTOP GET_EXTRA_INFO",
        "SETEXPECTED SETVOTES QDEVICE_REGISTER QDEVICE_UNREGISTER QDEVICE_UPDATE QDEVICE_POLL QDEVICE_MASTER_WINS SET_EXTRA_INFO",
    ),
}
"""The reading and the changing requests of each service. A new request must be added to one of them."""


def give_group_file(node, text):
    file = node.folder / "group"
    file.write_text(text)
    file.chmod(0o644)
    node.run("mount", "--bind", file, "/etc/group")
    return file


@pytest.fixture(scope="module")
def lab():
    """No timer expires while a test stops node 2."""
    pings = [{"linknumber": 0, "knet_ping_interval": 200, "knet_ping_timeout": 30_000}]
    with Lab(2, namespaces=True, upstream=[2], totem={"token": 60_000, "token_retransmit": 200, "interface": pings}) as lab:
        lab.configure(lab[1], uidgid=[{"uid": str(TRUSTED)}], system={"state_dir": "/var/lib/corosync", "run_dir": "/run"})
        give_group_file(lab[1], ENTRY)
        lab[1].folder.parent.chmod(0o711)  # The tools read the file at the path that the daemon was given.
        lab.start()
        yield lab


@pytest.fixture
def node(lab):
    return lab[1]


def as_user(node, action, uid=MONITOR, gid=MONITOR, groups=(GROUP,), meanwhile=lambda: None):
    """Return the result of ``action`` in a process of that user, or the class of its CorosyncError."""
    receiver, sender = multiprocessing.Pipe(duplex=False)

    def child():
        become(uid, gid, list(groups))
        try:
            sender.send(action())
        except CorosyncError as error:
            sender.send(type(error))

    process = multiprocessing.get_context("fork").Process(target=child)
    with node.network(), sender:
        process.start()
    try:
        meanwhile()
        assert receiver.poll(2 * DEADLINE)
        return receiver.recv()
    finally:
        process.kill()
        process.join()
        receiver.close()


def access():
    with Cmap() as cmap:
        try:
            cmap.set("lab.access", "yes")
        except AccessDenied:
            return "read"
        return "write"


def command(node, program, *arguments):
    return node.run("setpriv", f"--reuid={MONITOR}", f"--regid={MONITOR}", f"--groups={GROUP}", program, *arguments, check=False)


def ctl(node, *arguments):
    return node.run(sys.executable, "-P", "-c", AS_MONITOR, *arguments, check=False)


def test_listing_has_what_single_requests_return(node):
    def listed_and_asked():
        with Cmap() as cmap:
            listed, handle, asked = list(cmap.items("totem.")), cmap.iteration_initialize("totem."), []
            with suppress(NoSections):
                while key := cmap.iteration_next(handle).key:
                    asked.append((key, cmap.get_typed(key)))
            return listed, asked

    listed, asked = as_user(node, listed_and_asked)
    assert listed == asked != []


@pytest.mark.parametrize("service", [name for name, description in ENGINES.items() if description.requests])
def test_every_request_is_classified_and_only_reading_ones_are_served(node, service):
    description, ids = ENGINES[service], import_module(f"lib{service}.messages").Request
    reading, changing = ({ids[name] for name in names.split()} for names in REQUESTS[service])
    assert sorted([*reading, *changing]) == list(range(description.requests))
    assert description.reading == reading
    sizes = {
        declared.identifier: layout(kind).size
        for kind, declared in DECLARATIONS.items()
        if declared.header == REQUEST and kind.__module__.startswith(f"lib{service}.")
    }

    def send_each():
        replies = {}
        with BlockingCaller(service) as caller:
            for number in range(description.requests):
                message = request(number, bytes(sizes[number] - 16))
                if number in description.one_way:
                    caller.send(message)  # A reply would be taken for the next request's.
                else:
                    replies[number] = caller.call_raw(message)
        return replies

    replies = as_user(node, send_each)
    # Every changing request has a reply that is only a header.
    denied = {number for number, reply in replies.items() if (status_of(reply), len(reply)) == (Status.ACCESS, 24)}
    assert denied == changing - description.one_way


def test_a_multicast_is_dropped_and_counted_and_no_message_is_received(node):
    def send():
        with BlockingCaller("cpg") as caller, Cmap(Map.STATS) as statistics:
            caller.call_raw(encode(messages.JoinRequest(b"app", os.getpid())))
            caller.send(encode(messages.McastRequest(b"forged")))
            caller.call(encode(messages.LocalRequest()))
            prefix = f"stats.ipcs.service{ENGINES['cpg'].service_id}.{os.getpid()}."

            def refusals():
                return [value.value for key, value in statistics.items(prefix) if key.endswith(".invalid_request")]

            wait_until(lambda: refusals() == [2], "both refusals in the statistics", str)
            return caller.next_event(0)

    with node.connect(Cpg) as application:
        join_when_synchronised(application, b"app")
        application.next_event(DEADLINE)
        assert as_user(node, send) is None
        application.mcast(b"own")
        event = application.next_event(DEADLINE)
        assert isinstance(event, Deliver)
        assert event.data == b"own"


@pytest.mark.parametrize(
    ("uid", "gid", "groups", "expected"),
    [
        (MONITOR, GROUP, (), "read"),
        (MONITOR, MONITOR, (GROUP,), "read"),
        (MONITOR, MONITOR, tuple(range(GROUP - 1000, GROUP + 1)), "read"),
        (MONITOR, MONITOR, (0, GROUP - 1), AccessDenied),
        (MONITOR, MONITOR, (), AccessDenied),
        (TRUSTED, GROUP, (GROUP,), "write"),
        (0, GROUP, (), "write"),
    ],
    ids=["primary", "supplementary", "many groups", "other groups", "no groups", "uidgid", "root"],
)
def test_who_gets_which_access(node, uid, gid, groups, expected):
    assert as_user(node, access, uid, gid, groups) == expected


def test_monitors_have_few_small_connections_and_leave_room_for_others(node):
    def exhaust():
        with ExitStack() as stack:
            for _ in range(READ_ONLY_CONNECTION_LIMIT):
                stack.enter_context(wait_until(lambda: connect_or_none("quorum"), "a connection", str))
            sizes = [file.stat().st_size for file in Path("/dev/shm").glob(f"qb-*-{os.getpid()}-*/*-data")]
            full.set()
            checked.wait(DEADLINE)
            return len(sizes), max(sizes)

    def others():
        assert full.wait(DEADLINE)
        assert as_user(node, lambda: BlockingCaller("quorum").close(), MONITOR + 100) is TryAgain
        assert as_user(node, lambda: BlockingCaller("quorum").close(), TRUSTED) is None
        checked.set()

    full, checked = multiprocessing.Event(), multiprocessing.Event()
    rings, largest = as_user(node, exhaust, meanwhile=others)
    assert rings == 3 * READ_ONLY_CONNECTION_LIMIT
    assert largest <= 2 * READ_ONLY_MESSAGE_SIZE_LIMIT


def connect_or_none(service):
    try:
        return BlockingCaller(service)
    except TryAgain:
        return None


def test_few_events_are_queued_for_a_monitor(node):
    def never_read():
        with Cmap() as cmap:
            for _ in range(2 * READ_ONLY_OVERFLOW_LIMIT // len(value)):
                cmap.track("lab.large")
            tracking.set()
            changed.wait(DEADLINE)
            cmap.get("lab.large")

    def change():
        tracking.wait(DEADLINE)
        cmap.set("lab.large", value)
        node.wait_logged(OVERFLOW)
        changed.set()

    value = "x" * 16_000
    tracking, changed = multiprocessing.Event(), multiprocessing.Event()
    with node.connect(Cmap) as cmap:
        assert as_user(node, never_read, meanwhile=change) is LibraryError


def test_the_probe_of_a_monitor_detects_a_stall_and_its_end(lab, node):
    def passes(seconds):
        with closing(Probe()) as probe:
            probe.start()
            return probe.waiting(seconds) == 0

    with lab[2].connect(Cpg) as peer:
        assert as_user(node, lambda: passes(DEADLINE)) is True
        with lab[2].faults.pause():
            # Node 1 delivers its own messages for as long as it holds the token.
            wait_until(lambda: as_user(node, lambda: passes(0.3)) is False, "a stall", lab.logs)
        assert as_user(node, lambda: passes(DEADLINE)) is True
        assert peer.local_nodeid() == 2


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("corosync-quorumtool -s", "Quorate:          Yes"),
        ("corosync-cmapctl", "totem.cluster_name (str) = lab"),
        ("corosync-cmapctl -m stats", "stats.srp.mcast_tx"),
        ("corosync-cfgtool -s", "connected"),
        ("corosync-cfgtool -n", "nodeid: 2 reachable"),
        ("corosync-cpgtool", "Group Name"),
    ],
)
def test_the_c_tools_read(node, line, text):
    done = command(node, *f"/usr/sbin/{line}".split())
    assert (done.returncode, done.stderr) == (0, "")
    assert text in done.stdout


@pytest.mark.parametrize(
    "line",
    [
        "corosync-quorumtool -e 3",
        "corosync-cmapctl -s lab.x u8 1",
        "corosync-cfgtool -k 2",
        "corosync-cfgtool -H",
        "corosync-cfgtool -R",
    ],
)
def test_the_c_tools_report_access_denied_for_a_change(node, line):
    done = command(node, *f"/usr/sbin/{line}".split())
    assert re.search(rf"CS_ERR_ACCESS|error = {Status.ACCESS:d}\b", done.stdout + done.stderr)


def test_corosyncctl_inspects_the_node(node):
    assert json.loads(ctl(node, "status", "--json").stdout)["stalled"] is False
    assert ctl(node, "quorum").returncode == 0
    results = {each["rule"]: each["result"] for each in json.loads(ctl(node, "doctor", "--json").stdout)["findings"]}
    assert (results["cluster"], results["addresses"]) == ("pass", "unknown")
    assert results["configuration"] in ("pass", "unknown")


def test_metrics_compare_the_configuration_without_the_key(node):
    written = node.file.read_text()
    metrics = ctl(node, "metrics").stdout
    assert 'corosync_config_in_force{cluster_name="lab"} 1' in metrics
    assert 'corosync_ring_stalled{cluster_name="lab"} 0' in metrics
    assert "\ncorosync_key_in_force" not in metrics
    try:
        node.file.write_text(written.replace("token: 60000", "token: 61000"))
        assert 'corosync_config_in_force{cluster_name="lab"} 0' in ctl(node, "metrics").stdout
    finally:
        node.file.write_text(written)


def test_a_file_in_the_environment_overrides_the_daemons(node, tmp_path):
    (other := tmp_path / "other.yaml").write_text(node.file.read_text().replace("token: 60000", "token: 61000"))
    command = ("env", f"COROSYNC_MAIN_CONFIG_FILE={other}", sys.executable, "-m", "corosyncctl")
    assert "61000" in node.run(*command, "reload", "--dry-run", check=False).stdout
    assert 'corosync_config_in_force{cluster_name="lab"} 0' in node.run(*command, "metrics", check=False).stdout


def test_a_file_of_users_that_a_member_cannot_read_is_no_difference(node):
    file = node.file.with_name("uidgid.d") / "application"
    file.parent.mkdir(0o755)
    file.write_text("uidgid {\n  uid: 4711\n}\n")
    file.chmod(0o600)
    with node.connect(Cfg) as cfg:
        cfg.reload_configuration()
    assert 'corosync_config_in_force{cluster_name="lab"} 1' in ctl(node, "metrics").stdout


def test_new_monitor_group_gets_limited_access():
    def everything():
        with Cmap() as cmap, Cmap(Map.STATS) as statistics:
            return str([*cmap.items(), *statistics.items()])

    with Lab(1, namespaces=True, totem={"key": KEY}) as lab:
        node = lab[1]
        file = give_group_file(node, "")
        lab.start()
        assert as_user(node, access) is AccessDenied
        file.write_text(ENTRY)
        dump = as_user(node, everything)
        assert "totem.crypto_cipher" in dump
        assert KEY[:12] not in dump

        for deaths, uid in enumerate((MONITOR + 10, MONITOR + 11), 1):
            assert as_user(node, access) == "read"
            node.connect(Cpg).close()
            with node.network():
                cut_own_files(node.instance, uid, GROUP)
            node.wait_logged("killed by SIGBUS", deaths)
            wait_until(lambda uid=uid: as_user(node, access, uid) is AccessDenied, "the ban", node.log)
        assert as_user(node, access) is AccessDenied
